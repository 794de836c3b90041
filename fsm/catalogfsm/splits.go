package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Split gives a shard's slots between From and To, inclusive, to a new shard; see docs/decisions/0034.
type Split struct {
	Parent uint32 `json:"parent"`
	Child  uint32 `json:"child"`
	From   uint16 `json:"from"`
	To     uint16 `json:"to"`
}

func (s Split) applyTo(routes *[api.Slots]uint32) {
	for slot := s.From; slot <= s.To; slot++ {
		if routes[slot] == s.Parent {
			routes[slot] = s.Child
		}
	}
}

// Shards returns the number of shards in the slot map. They are numbered from 1.
func (v *View) Shards() (n int) {
	for _, r := range v.SlotMap.Ranges {
		n = max(n, int(r.Shard))
	}
	return n
}

// SlotCounts returns how many slots each group has, by id.
func (v *View) SlotCounts() []int {
	counts := make([]int, v.Shards()+1)
	for _, r := range v.SlotMap.Ranges {
		counts[r.Shard] += int(r.To-r.From) + 1
	}
	return counts
}

// BeginSplit adds to [View.Splits] what it takes to have To shards, or to give Slot a shard of its own. It needs
// format 4. From format 5 on, a new split abandons an unfinished restore, as [BeginRestore] does.
type BeginSplit struct {
	To   int     `json:"to,omitempty"`
	Slot *uint16 `json:"slot,omitempty"`
}

func (cmd *BeginSplit) check() error {
	if cmd.Slot == nil && (cmd.To < 1 || cmd.To > api.MaxShards) {
		return api.NewProblem(api.InvalidRequest, "to is %d; a cluster can have 1 to %d shards", cmd.To, api.MaxShards)
	}
	if cmd.Slot != nil && (cmd.To != 0 || *cmd.Slot >= api.Slots) {
		return api.NewProblem(api.InvalidRequest, "a split needs either a number of shards or a key")
	}
	return nil
}

func (cmd *BeginSplit) apply(v *View, _ uint64) *Result {
	planned, problem := cmd.Plan(v)
	restoring := v.pendingRestore.id != 0
	switch {
	case problem != nil:
		return &Result{Err: problem}
	case len(planned) == 0:
		return &Result{Unchanged: true}
	case restoring && !formats.Cancels.In(v.Format):
		return rejected(api.Conflict, "a restore has not finished, so nothing was split; try again when it is done. "+
			"If it was interrupted, it expires within an hour; to split sooner, run 'rlstore cluster finalize-upgrade'")
	}
	v.Splits, v.pendingRestore = slices.Concat(v.Splits, planned), pendingRestore{}
	return &Result{}
}

// Plan returns the splits that the command would add to v. Its fields must be in range.
func (cmd *BeginSplit) Plan(v *View) (planned []Split, _ *api.Problem) {
	if v.routes == nil {
		return nil, api.NewProblem(api.NoLeader, "the cluster has no shards yet")
	}
	routes, shards := *v.routes, v.Shards()+len(v.Splits)
	for _, s := range v.Splits {
		s.applyTo(&routes)
	}
	switch slot := cmd.Slot; {
	case slot == nil && cmd.To < shards:
		return nil, api.NewProblem(api.InvalidRequest,
			"the cluster has %d shards, and shards don't merge; for fewer, restore a backup into a new cluster", shards)
	case slot == nil:
	case len(slotsByShard(&routes)[routes[*slot]]) == 1:
		return nil, nil
	case shards >= api.MaxShards:
		return nil, api.NewProblem(api.Conflict, "the cluster has %d shards, and can't have more", shards)
	default:
		return []Split{{routes[*slot], uint32(shards + 1), *slot, *slot}}, nil
	}
	for ; shards < cmd.To; shards++ {
		largest := slices.MaxFunc(slotsByShard(&routes), func(a, b []uint16) int { return len(a) - len(b) })
		s := Split{routes[largest[0]], uint32(shards + 1), largest[len(largest)/2], largest[len(largest)-1]}
		s.applyTo(&routes)
		planned = append(planned, s)
	}
	return planned, nil
}

func slotsByShard(routes *[api.Slots]uint32) [][]uint16 {
	slots := make([][]uint16, slices.Max(routes[:])+1)
	for slot, shard := range routes {
		slots[shard] = append(slots[shard], uint16(slot))
	}
	return slots
}

// CommitSplit is the point of no return of the first of [View.Splits]: only afterwards may its parent fork. It needs
// format 5.
type CommitSplit struct{ Split }

func (cmd *CommitSplit) apply(v *View, _ uint64) *Result {
	switch {
	case len(v.Splits) == 0 || v.Splits[0] != cmd.Split:
		return rejected(api.Conflict, "the split has ended, or was canceled")
	case v.splitCommitted:
		return &Result{Unchanged: true}
	case v.pendingRestore.id != 0:
		return rejected(api.Conflict, "a restore has not finished")
	}
	v.splitCommitted = true
	return &Result{}
}

// SplitCommitted reports whether the parent of the first of [View.Splits] may fork, or may have done so already. In
// format 4, it may at once.
func (v *View) SplitCommitted() bool { return len(v.Splits) > v.CancelableSplits() }

// SplitAdvice tells an operator how to get a committed split done.
const SplitAdvice = "It finishes once a majority of its shard's nodes are up and have disk space; 'rlstore status' says which are lacking"

// FinishSplit publishes the first of [View.Splits], if it has this child. The child must have had a leader.
type FinishSplit struct {
	Child uint32 `json:"child"`
}

func (cmd *FinishSplit) apply(v *View, _ uint64) *Result {
	if len(v.Splits) == 0 || v.Splits[0].Child != cmd.Child {
		return &Result{Unchanged: true}
	}
	v.finishSplit()
	return &Result{}
}

func (v *View) finishSplit() {
	s, routes := v.Splits[0], *v.routes
	s.applyTo(&routes)
	v.SlotMap, v.routes, v.Splits = SlotMapOf(&routes, v.SlotMap.Version+1), &routes, v.Splits[1:]
	v.splitCommitted = false
	if p := &v.Placement; v.IsPlaced() {
		p.AssignedNodes = append(slices.Clip(p.AssignedNodes), p.AssignedNodes[s.Parent])
		p.Version++
	}
	if v.sizedFor != nil {
		v.sizedFor = append(slices.Clip(v.sizedFor), v.sizedFor[s.Parent])
	}
}

// SlotMapOf is the inverse of [api.SlotMap.Table].
func SlotMapOf(routes *[api.Slots]uint32, version uint64) api.SlotMap {
	m := api.SlotMap{Version: version}
	for slot, shard := range routes {
		if slot == 0 || routes[slot-1] != shard {
			m.Ranges = append(m.Ranges, api.SlotRange{From: uint16(slot), Shard: shard})
		}
		m.Ranges[len(m.Ranges)-1].To = uint16(slot)
	}
	return m
}

// AfterSplits returns the view as it will be once its own splits and the planned ones are done, before any replica
// moves.
func (v *View) AfterSplits(planned []Split) *View {
	after := *v
	for after.Splits = slices.Concat(v.Splits, planned); len(after.Splits) > 0; {
		after.finishSplit()
	}
	return &after
}
