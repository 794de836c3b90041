package reads

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Scan reads shards, wherever they are. It sees each key once, with all that was confirmed before the scan began.
//
// Shards may move and fork meanwhile. So a scan tracks its progress by slot, and a child continues where its parent was.
// A replica only answers while it has the slots that the scan expects.
type Scan struct {
	// Shards describes the shards at the start, beginning with shard 1. Those that the scan leaves out are zero.
	Shards []ShardSummary

	reader *Reader
	view   *catalogfsm.View // at the start
	policy string           // "" for a backup or a restore
}

// ShardSummary describes a replica that has caught up with its leader.
type ShardSummary struct {
	expectation
	Time             uint64           `json:"time"` // cluster time
	Buckets          int              `json:"buckets"`
	LastRestoreID    uint64           `json:"restore"`
	PendingRestoreID uint64           `json:"restoring"`
	Usage            fsm.UsageSummary `json:"usage"`
}

func (s ShardSummary) isLeftOut() bool { return s.Slots == 0 }

// scanWait is how long one step of a scan waits for a move or a fork.
const scanWait = 10 * time.Second

// otherShardWait is how long a scan waits for a shard that it can do without.
const otherShardWait = 500 * time.Millisecond

// scope says which shards a scan reads. The zero value stands for all.
type scope struct {
	policy string
	// slots returns the slots whose shards the scan needs, or nil if it needs all. It may be nil.
	slots func(*catalogfsm.View) []uint16
	// othersIfUp makes the scan read the other shards too, if they answer within otherShardWait.
	othersIfUp bool
}

// needs reports whether the scan must fail without a shard.
func (s scope) needs(view *catalogfsm.View, shard uint32) bool {
	if s.slots == nil {
		return true
	}
	slots := s.slots(view)
	return slots == nil || ownsAny(view, shard, slots)
}

func ownsAny(view *catalogfsm.View, shard uint32, slots []uint16) bool {
	return slices.ContainsFunc(slots, func(slot uint16) bool { return view.Route(slot) == shard })
}

// BeginScan catches up with the catalog and all shards.
func (r *Reader) BeginScan(ctx context.Context) (*Scan, error) { return r.beginScan(ctx, scope{}) }

func (r *Reader) beginScan(ctx context.Context, s scope) (*Scan, error) {
	confirmed, err := r.catchUpFor(ctx, s.policy)
	if err != nil {
		return nil, err
	}
	wait := group.FindLeaderTimeout
	if len(r.CatalogView().Splits) > 0 {
		wait = scanWait
	}
	scan := &Scan{reader: r, policy: s.policy}
	err = r.retry(ctx, wait, func(view *catalogfsm.View) (err error) {
		scan.view = view
		scan.Shards, err = r.summarizeAll(ctx, view, s)
		return err
	})
	if err != nil {
		return nil, err
	}
	if !confirmed && slices.ContainsFunc(scan.Shards, scan.mayHaveMissedRestore) {
		return nil, api.NewProblem(api.NoLeader,
			"the catalog has no leader, and this node doesn't know the outcome of a restore; see 'rlstore status'")
	}
	return scan, nil
}

// catchUpFor catches up with the catalog. While that has no leader, this node's copy will do if it has the policy, as it
// does for takes. confirmed is then false.
func (r *Reader) catchUpFor(ctx context.Context, policy string) (confirmed bool, _ error) {
	catalog, err := r.cfg.Groups.Catalog()
	if err != nil {
		return false, err
	}
	copyWillDo := func() bool {
		_, known := r.CatalogView().LimitSet(policy)
		return known && !catalog.Current() && catalog.Leaderless()
	}
	if copyWillDo() {
		return false, nil
	}
	err = catalog.CatchUp(ctx)
	if err != nil && copyWillDo() {
		return false, nil
	}
	return err == nil, err
}

// summarizeAll returns [Scan.Shards]. It asks all shards at once.
func (r *Reader) summarizeAll(ctx context.Context, view *catalogfsm.View, s scope) ([]ShardSummary, error) {
	summaries := make([]ShardSummary, view.Shards())
	slotCounts := view.SlotCounts()
	ask := func(ctx context.Context, id uint32) error {
		summary, err := r.summarize(ctx, id, s.policy)
		if err != nil {
			return err
		}
		if summary.Slots != slotCounts[id] {
			return group.ErrSplitting
		}
		summaries[id-1] = summary
		return nil
	}

	briefly, cancel := context.WithTimeout(ctx, otherShardWait)
	defer cancel()
	var asking errgroup.Group
	for id := uint32(1); int(id) <= len(summaries); id++ {
		switch {
		case s.needs(view, id):
			asking.Go(func() error { return ask(ctx, id) })
		case s.othersIfUp && !r.cfg.Groups.IsDown(id):
			asking.Go(func() error {
				_ = ask(briefly, id) // the shard is left out
				return nil
			})
		}
	}
	err := asking.Wait()
	return summaries, err
}

// summarize describes a replica that has all that was confirmed before the call.
func (r *Reader) summarize(ctx context.Context, id uint32, policy string) (summary ShardSummary, _ error) {
	s, isHere := r.cfg.Groups.Shard(id)
	if isHere && !r.CatalogView().HasGrown() {
		if err := s.Replica.CatchUp(ctx); err != nil {
			return ShardSummary{}, err
		}
		return s.summarize(policy), nil
	}

	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	local := func(ctx context.Context) (err error) {
		summary, err = r.summarizeAsLeader(ctx, id, policy)
		return err
	}
	err := r.cfg.Groups.CallLeader(ctx, id, rpc.MethodSummarize, policy, &summary, local)
	return summary, err
}

func (r *Reader) summarizeAsLeader(ctx context.Context, id uint32, policy string) (ShardSummary, error) {
	s, isHere := r.cfg.Groups.Shard(id)
	if !isHere {
		return ShardSummary{}, replica.NotLeader(id)
	}
	if err := s.Replica.ConfirmLeader(ctx); err != nil {
		return ShardSummary{}, err
	}
	return s.summarize(policy), nil
}

func (s Shard) summarize(policy string) ShardSummary {
	stats, now := s.Machine.Stats(), s.Replica.Time()
	summary := ShardSummary{
		Time: now, Buckets: stats.Buckets, LastRestoreID: stats.LastRestoreID, PendingRestoreID: stats.PendingRestoreID,
		Usage: s.Machine.SummarizeUsage(policy, now),
	}
	summary.Usage.Unsettled = s.Machine.UnsettledRows(policy, now)
	summary.Index = stats.Index
	summary.Slots = s.Machine.Stats().Slots // read again, so that a fork in between is noticed
	return summary
}

func (sc *Scan) mayHaveMissedRestore(s ShardSummary) bool {
	return s.PendingRestoreID != 0 || s.LastRestoreID > sc.view.LastRestoreID
}

// AwaitsRestore reports whether a shard had yet to switch to a restore that the catalog has finished. id may be 0.
func (sc *Scan) AwaitsRestore(id uint64) bool {
	return id != 0 && slices.ContainsFunc(sc.Shards, func(s ShardSummary) bool { return s.PendingRestoreID == id })
}

// errAwaitsRestore is the error of a listing if [Scan.AwaitsRestore].
func errAwaitsRestore() error {
	return api.NewProblem(api.NoLeader, "a restore is about to finish; try again")
}

// checkNotRestored returns an error if a restore has finished since the scan began.
func (sc *Scan) checkNotRestored(ctx context.Context) error {
	if sc.view.HasGrown() { // other nodes may be ahead of this one
		if _, err := sc.reader.catchUpFor(ctx, sc.policy); err != nil {
			return err
		}
	}
	if sc.reader.CatalogView().LastRestoreID != sc.view.LastRestoreID {
		return api.NewProblem(api.NoLeader, "a restore interrupted the listing; try again")
	}
	return nil
}
