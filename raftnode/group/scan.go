package group

import (
	"context"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Scan reads shards, wherever they are. It sees each key once, with all that was confirmed before the scan began.
//
// Shards may move and fork meanwhile. So a scan tracks its progress by slot, and a child continues where its parent was.
// A replica only answers while it has the slots that the scan expects.
type Scan struct {
	// Shards describes the shards at the start, beginning with shard 1. Those that the scan leaves out are zero.
	Shards []ShardSummary

	gs     *Groups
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

// expectation is what a replica must have to take part in a scan.
type expectation struct {
	Slots int    `json:"slots"` // a shard never gains slots, so their number identifies them
	Index uint64 `json:"index"` // at least; a child continues its parent's log
}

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
	var slots []uint16
	if s.slots != nil {
		slots = s.slots(view)
	}
	return slots == nil || slices.ContainsFunc(slots, func(slot uint16) bool { return view.Route(slot) == shard })
}

// BeginScan catches up with the catalog and all shards.
func (gs *Groups) BeginScan(ctx context.Context) (*Scan, error) { return gs.beginScan(ctx, scope{}) }

func (gs *Groups) beginScan(ctx context.Context, s scope) (*Scan, error) {
	confirmed, err := gs.catchUpFor(ctx, s.policy)
	if err != nil {
		return nil, err
	}
	scan, wait := &Scan{gs: gs, policy: s.policy}, findLeaderTimeout
	if len(gs.cfg.CatalogMachine.View().Splits) > 0 {
		wait = scanWait
	}
	err = gs.retryRead(ctx, wait, func(view *catalogfsm.View) error {
		scan.view, scan.Shards = view, make([]ShardSummary, view.Shards())
		briefly, cancel := context.WithTimeout(ctx, otherShardWait)
		defer cancel()
		var asking errgroup.Group
		for i, slots := range view.SlotCounts()[1:] {
			id := uint32(i + 1)
			needed := s.needs(view, id)
			if !needed && (!s.othersIfUp || gs.isDown(id)) {
				continue
			}
			ctx := ctx
			if !needed {
				ctx = briefly
			}
			asking.Go(func() error {
				summary, err := gs.summarize(ctx, id, s.policy)
				if err == nil && summary.Slots != slots {
					err = ErrSplitting
				}
				if err == nil {
					scan.Shards[i] = summary
				} else if needed {
					return err
				}
				return nil
			})
		}
		return asking.Wait()
	})
	if err == nil && !confirmed && slices.ContainsFunc(scan.Shards, scan.mayHaveMissedRestore) {
		err = api.NewProblem(api.NoLeader,
			"the catalog has no leader, and this node doesn't know how a restore has ended; see 'rlstore status'")
	}
	return scan, err
}

// catchUpFor catches up with the catalog. While that has no leader, this node's copy will do if it has the policy, as it
// does for takes. confirmed is then false.
func (gs *Groups) catchUpFor(ctx context.Context, policy string) (confirmed bool, _ error) {
	catalog, err := gs.Catalog()
	if err != nil {
		return false, err
	}
	copyWillDo := func() bool {
		_, known := catalog.catalogView().LimitSet(policy)
		return known && !catalog.Current() && catalog.Leaderless()
	}
	if copyWillDo() {
		return false, nil
	}
	if err = catalog.CatchUp(ctx); err != nil && copyWillDo() {
		return false, nil
	}
	return err == nil, err
}

func (sc *Scan) mayHaveMissedRestore(s ShardSummary) bool {
	return s.PendingRestoreID != 0 || s.LastRestoreID > sc.view.LastRestoreID
}

func (gs *Groups) summarize(ctx context.Context, id uint32, policy string) (none ShardSummary, _ error) {
	if s := gs.Shard(id); s != nil && !s.catalogView().HasGrown() {
		if err := s.CatchUp(ctx); err != nil {
			return none, err
		}
		return s.summarize(policy), nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	return onLeaderOf(ctx, gs, id, rpc.MethodSummarize, policy, gs.findShard, (*Shard).summarizeAsLeader)
}

func (s *Shard) summarizeAsLeader(ctx context.Context, policy string) (ShardSummary, error) {
	if _, err := s.lastCommandAsLeader(ctx, struct{}{}); err != nil {
		return ShardSummary{}, err
	}
	return s.summarize(policy), nil
}

func (s *Shard) summarize(policy string) ShardSummary {
	stats, now := s.Machine.Stats(), s.Time()
	summary := ShardSummary{
		Time: now, Buckets: stats.Buckets, LastRestoreID: stats.LastRestoreID, PendingRestoreID: stats.PendingRestoreID,
		Usage: s.Machine.SummarizeUsage(policy, now),
	}
	summary.Index, summary.Slots = stats.Index, s.Machine.Stats().Slots // again, so that a fork in between is noticed
	return summary
}

// AwaitsRestore reports whether a shard had yet to switch to a restore that the catalog has finished. id may be 0.
func (sc *Scan) AwaitsRestore(id uint64) bool {
	return id != 0 && slices.ContainsFunc(sc.Shards, func(s ShardSummary) bool { return s.PendingRestoreID == id })
}

// checkNotRestored returns an error if a restore has finished since the scan began.
func (sc *Scan) checkNotRestored(ctx context.Context) (err error) {
	if sc.view.HasGrown() { // other nodes may be ahead of this one
		_, err = sc.gs.catchUpFor(ctx, sc.policy)
	}
	if err == nil && sc.gs.cfg.CatalogMachine.View().LastRestoreID != sc.view.LastRestoreID {
		return api.NewProblem(api.NoLeader, "a restore interrupted the listing; try again")
	}
	return err
}

func (s *Shard) errNotCurrent() error {
	return api.NewProblem(api.NoLeader, "%s is being split, or node %s has yet to catch up with it; try again",
		s, s.self.Name())
}

// check must pass both before and after a read, because a fork or a snapshot can come at any time.
func (s *Shard) check(e expectation) error {
	if stats := s.Machine.Stats(); stats.Slots != e.Slots || stats.Index < e.Index {
		return s.errNotCurrent()
	}
	return nil
}

// step is the next read of a scan.
type step struct {
	expectation
	From int    `json:"from"` // the progress so far
	Time uint64 `json:"time"` // the shard's cluster time when the scan began
}

// walk reads until the progress of all slots has reached end. read returns a shard's new progress, and is repeated if it
// fails. use runs once after each read that has succeeded.
func (sc *Scan) walk(ctx context.Context, end int, read func(shard uint32, st step) (int, error),
	use func(shard uint32) error) error {
	progress := make([]int, api.Slots)
	for slot := range uint16(api.Slots) {
		start := &sc.Shards[sc.view.Route(slot)-1]
		for start.Slots > 0 && progress[slot] < end {
			var shard uint32
			err := sc.gs.retryRead(ctx, scanWait, func(view *catalogfsm.View) error {
				shard = view.Route(slot)
				next, err := read(shard, step{expectation{view.SlotCounts()[shard], start.Index}, progress[slot], start.Time})
				for _, r := range view.SlotMap.Ranges {
					for i := r.From; err == nil && r.Shard == shard && i <= r.To; i++ {
						progress[i] = next
					}
				}
				return err
			})
			if err == nil {
				err = use(shard)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// SaveShards passes the state of each shard for a backup to add, which must call its WriteTo. If a shard forks after
// that, its child is left out.
func (sc *Scan) SaveShards(ctx context.Context, add func(shard uint32, file io.WriterTo) error) error {
	var file Content
	return sc.walk(ctx, 1, func(id uint32, st step) (int, error) {
		return 1, sc.gs.tryHolders(id, leaderLast, func(s *Shard) (err error) {
			file, err = s.save(ctx, st.expectation)
			return err
		}, func(m member.Member) (err error) {
			file, err = sc.gs.download(ctx, m, id, rpc.MethodSaveShard, st.expectation)
			return err
		})
	}, func(id uint32) error { return add(id, file) })
}

func (s *Shard) save(_ context.Context, e expectation) (Content, error) {
	if err := s.check(e); err != nil {
		return nil, err
	}
	c := s.Machine.Capture().ForBackup()
	if err := s.check(e); err != nil {
		c.Release()
		return nil, err
	}
	return func(w io.Writer) (int64, error) {
		defer c.Release()
		return c.WriteTo(w)
	}, nil
}
