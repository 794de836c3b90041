package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/cluster/settings"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// A split shares out bucket-memory and max_keys by slots, but the keys of a tag or a pool stay together. This file warns
// about what would no longer fit. fsm/store/overflow.go has the rules that it applies.

const (
	// A split mentions the memory for retries if a shard has less than the first, or a node more than the second.
	littleRetryMemory = retries.MaxMemory / 8
	muchRetryMemory   = retries.MaxMemory * 16

	spareRoom = 2.5 // the advice leaves room for this many times the keys, so that the warning goes away
	mebibyte  = 1 << 20
)

// SplitWarnings says who has less room in after. It calls measure only for a dry run, because that can take seconds.
func SplitWarnings(
	before, after *catalogfsm.View, req *api.SplitRequest, affordable api.Bytes, measure func() ([]fsm.Footprint, error),
) (warnings []string) {
	if req.DryRun {
		footprints, err := measure()
		warnings = crowdingWarnings(before, after, affordable, footprints, isCrowding)
		if err != nil {
			warnings = append(warnings, "could not check that all keys will still fit into bucket-memory and max_keys: "+
				api.AsProblem(err).Detail)
		}
	}
	raise := settings.AdviseOnMemory(2*after.Settings.BucketMemory, affordable, "raise bucket-memory")
	return slices.Concat(warnings, lossWarnings(before, after, req, raise),
		maxKeysWarnings(after, req), retryMemoryWarnings(before, after, raise))
}

// CheckSplit refuses a split after which the present keys would leave new ones no room. If a shard can't be measured,
// it returns that error, because a split can't be undone.
func CheckSplit(before, after *catalogfsm.View, affordable api.Bytes, measure func() ([]fsm.Footprint, error)) error {
	footprints, err := measure()
	if full := crowdingWarnings(before, after, affordable, footprints, becomesFull); full != nil {
		return api.Refuse("after the split, %s", strings.Join(full, ". Also, "))
	}
	return err
}

// crowdingWarnings names the policies whose present keys would get too little of a shard's share of a bound.
func crowdingWarnings(before, after *catalogfsm.View, affordable api.Bytes,
	footprints []fsm.Footprint, isCrowding func(was, will float64) bool) (warnings []string) {
	had := roomsIn(before, footprints, func(f *fsm.Footprint) uint32 { return f.Parent })
	gets := roomsIn(after, footprints, func(f *fsm.Footprint) uint32 { return f.Shard })
	var all []Warning
	for i := range footprints {
		f := &footprints[i]
		was, will := had[policyInShard{f.Policy, f.Parent}], gets[policyInShard{f.Policy, f.Shard}]
		if isCrowding(was.memoryFill, will.memoryFill) {
			all = append(all, will.memoryWarning(f, after.Settings.BucketMemory, affordable))
		}
		if isCrowding(was.keyFill, will.keyFill) {
			all = append(all, will.keyWarning(f))
		}
	}
	fullestFirst := func(a, b Warning) int { return cmp.Or(cmp.Compare(b.fill, a.fill), cmp.Compare(a.Fact, b.Fact)) }
	for _, w := range slices.SortedFunc(slices.Values(keepFullest(all)), fullestFirst) {
		warnings = append(warnings, w.String())
	}
	return shorten(warnings, "in all, there are %d such warnings")
}

// isCrowding reports whether a split is to blame for a shortage. A fill of 1 means that no new key has room.
// Keys without tags spread a little unevenly, which only matters at the very end.
func isCrowding(was, will float64) bool {
	comesClose := will >= 0.5 && will >= 1.5*was
	return becomesFull(was, will) || comesClose
}

func becomesFull(was, will float64) bool { return was < 1 && will >= 1 }

type policyInShard struct {
	policy string
	shard  uint32
}

// room is what a policy has in a shard, and what bounds it there.
type room struct {
	bytes, others, memory int     // of the policy, of the other policies, and the shard's share of bucket-memory
	keys, maxKeys, slots  int     // maxKeys is the shard's share, or 0
	memoryFill, keyFill   float64 // 0 without such a bound
}

// roomsIn adds up the footprints of each shard of a view.
func roomsIn(v *catalogfsm.View, footprints []fsm.Footprint, shardOf func(*fsm.Footprint) uint32) map[policyInShard]room {
	memory, slots := shardMemory(v), v.SlotCounts()
	rooms, shardBytes := map[policyInShard]room{}, make([]int, len(slots))
	for i := range footprints {
		f := &footprints[i]
		if shard := shardOf(f); int(shard) < len(slots) { // otherwise, a split has ended meanwhile
			r := rooms[policyInShard{f.Policy, shard}]
			rooms[policyInShard{f.Policy, shard}] = room{bytes: r.bytes + f.Bytes, keys: r.keys + f.Keys}
			shardBytes[shard] += f.Bytes
		}
	}
	for in, r := range rooms {
		r.others, r.memory, r.slots = shardBytes[in.shard]-r.bytes, memory[in.shard], slots[in.shard]
		if r.memory != 0 {
			r.memoryFill = ratio(r.bytes, policyShare(r.memory, r.others))
		}
		if set, ok := v.LimitSet(in.policy); ok && set.MaxKeys != 0 {
			r.maxKeys = store.ShareOfMaxKeys(set.MaxKeys, r.slots)
			r.keyFill = ratio(r.keys, r.maxKeys)
		}
		rooms[in] = r
	}
	return rooms
}

func (r room) memoryWarning(f *fsm.Footprint, setting, affordable api.Bytes) Warning {
	needed := 2*spareRoom*float64(r.bytes) + float64(r.others)
	value := api.Bytes(float64(setting)*needed/float64(r.memory)/mebibyte+1) * mebibyte
	fact := describeShortage(f, formatSize(policyShare(r.memory, r.others)), formatSize(r.bytes), r.memoryFill)
	raise := fmt.Sprintf("raise bucket-memory, such as to %s", value)
	advice := "first " + settings.AdviseOnMemory(value, affordable, raise) + ", or split less"
	return Warning{fact, advice, "bucket_memory", f.Policy, r.memoryFill}
}

func (r room) keyWarning(f *fsm.Footprint) Warning {
	fact := describeShortage(f, describe.Count(r.maxKeys, "key", "keys"), fmt.Sprint(r.keys), r.keyFill)
	advice := fmt.Sprintf("first raise its max_keys, such as to %d", int(spareRoom*float64(r.keys)+1)*api.Slots/r.slots)
	return Warning{fact, advice, "max_keys", f.Policy, r.keyFill}
}

func describeShortage(f *fsm.Footprint, allowed, used string, fill float64) string {
	if f.Tag != "" {
		used += fmt.Sprintf(" because of the tag %+q", "{"+f.Tag+"}")
	}
	when := "Beyond that, new keys"
	if fill >= 1 {
		when = "New keys"
	}
	return fmt.Sprintf("%s will have room for only %s in shard %d, where it already has %s. "+
		"%s there will share overflow buckets, and be billed to (overflow)",
		describePolicy(f.Policy), allowed, f.Shard, used, when)
}

// lossWarnings names the pools, and the tag that is set apart, if they lose memory, whatever they use now.
func lossWarnings(before, after *catalogfsm.View, req *api.SplitRequest, raise string) (warnings []string) {
	had, gets := shardMemory(before), shardMemory(after)
	check := func(keys string, slot uint16) {
		if from, to := had[before.Route(slot)], gets[after.Route(slot)]; to < from {
			warnings = append(warnings, fmt.Sprintf("%s stay in one shard, whose share of bucket-memory falls "+
				"from %s to %s; if they need more, %s", keys, formatSize(from), formatSize(to), raise))
		}
	}
	for name, p := range before.Policies() {
		if p.Set.PoolLimits > 0 {
			check(fmt.Sprintf("policy %s has a pool, so its keys", name), p.Set.Slot(""))
		}
	}
	warnings = shorten(warnings, "in all, %d policies with a pool get less memory")
	set, hasPolicy := before.LimitSet(req.Policy)
	hasPool := hasPolicy && set.PoolLimits > 0
	if tag := api.Tag(req.Key); tag != req.Key && !hasPool {
		check(fmt.Sprintf("all keys with the tag %+q", "{"+tag+"}"), api.Slot(req.Key))
	}
	return warnings
}

// maxKeysWarnings says if a tag gets room for fewer keys, whatever it has now. A slot that is set apart gets all of max_keys.
func maxKeysWarnings(after *catalogfsm.View, req *api.SplitRequest) []string {
	if req.To == 0 {
		return nil
	}
	fewest := api.Slots
	for _, slots := range after.SlotCounts() {
		if slots > 1 {
			fewest = min(fewest, slots)
		}
	}
	for policy := range after.Policies() {
		for _, name := range []string{policy, api.Anonymous(policy)} {
			if set, ok := after.LimitSet(name); ok && set.MaxKeys != 0 && set.PoolLimits == 0 {
				return []string{fmt.Sprintf("each shard gets its share of a policy's max_keys, such as about %d of %d for %s, "+
					"and all keys with the same {tag} must fit into one share; if they need more, raise max_keys first",
					store.ShareOfMaxKeys(set.MaxKeys, fewest), set.MaxKeys, name)}
			}
		}
	}
	return nil
}

// retryMemoryWarnings says if shards get little room for request ids, sessions and holds, or if a node can need a lot.
func retryMemoryWarnings(before, after *catalogfsm.View, raise string) (warnings []string) {
	had, gets := retryMemory(before), retryMemory(after)
	if from, to := slices.Min(had[1:]), slices.Min(gets[1:]); to < from && to < littleRetryMemory {
		warnings = append(warnings, fmt.Sprintf("a shard's room for request ids, sessions and reservations falls from %s to %s, "+
			"and those of one key, {tag} or pool stay in one shard; if they need more, %s, "+
			"or set the key apart with --key", formatSize(from), formatSize(to), raise))
	}
	byNode := map[string]int{}
	for id, bytes := range gets {
		assignedNodes := []string{"every node"}
		if after.IsPlaced() {
			assignedNodes = after.Placement.AssignedNodes[id]
		}
		for _, node := range assignedNodes {
			byNode[node] += bytes
		}
	}
	most := slices.Max(slices.AppendSeq([]int{0}, maps.Values(byNode)))
	if most <= muchRetryMemory {
		return warnings
	}
	return append(warnings, fmt.Sprintf("the shards of one node will together accept up to %s of request ids, sessions and "+
		"reservations; allow for that in its memory, and watch rlstore_shard_record_bytes", api.Bytes(most/mebibyte*mebibyte)))
}

// retryMemory returns each shard's limit for request ids, sessions and holds in bytes, by id.
func retryMemory(v *catalogfsm.View) []int {
	limits, slots := shardMemory(v), v.SlotCounts()
	for id := 1; id < len(limits); id++ {
		limits[id] = retries.ShareOfMemory(v.Format, retries.MaxMemory, slots[id], limits[id])
	}
	return limits
}

// shorten replaces the warnings beyond maxWarnings by a summary, which has a verb for their total number.
func shorten(warnings []string, summary string) []string {
	if len(warnings) <= maxWarnings {
		return warnings
	}
	return append(warnings[:maxWarnings], fmt.Sprintf(summary, len(warnings)))
}

// shardMemory returns each shard's share of bucket-memory in bytes, by id.
func shardMemory(v *catalogfsm.View) []int {
	shares := v.SlotCounts()
	for id := 1; id < len(shares); id++ {
		shares[id] = store.ShareOf(v.MemoryLimit(uint32(id)), shares[id])
	}
	return shares
}

func formatSize(bytes int) string {
	if bytes < mebibyte {
		return fmt.Sprintf("%d KiB", bytes>>10)
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/mebibyte)
}
