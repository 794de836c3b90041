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

// Scan reads all shards, wherever they are. It sees each key once, with all that was confirmed before the scan began.
//
// Shards may move and fork meanwhile. So a scan tracks its progress by slot, and a child continues where its parent was.
// A replica only answers while it has the slots that the scan expects.
type Scan struct {
	// Shards describes the shards at the start, beginning with shard 1.
	Shards []ShardSummary

	gs          *Groups
	view        *catalogfsm.View // at the start
	first, last uint16           // the slots that it reads: one, or all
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

// BeginScan catches up with the catalog and all shards. The summaries describe the usage of policy, which may be "".
func (gs *Groups) BeginScan(ctx context.Context, policy string) (*Scan, error) {
	return gs.beginScan(ctx, policy, func(*catalogfsm.View) (first, last uint16) { return 0, api.Slots - 1 })
}

func (gs *Groups) beginScan(ctx context.Context, policy string, slotsIn func(*catalogfsm.View) (first, last uint16)) (*Scan, error) {
	catalog, err := gs.Catalog()
	if err != nil {
		return nil, err
	}
	if err := catalog.CatchUp(ctx); err != nil {
		return nil, err
	}
	scan, wait := &Scan{gs: gs}, findLeaderTimeout
	if len(gs.cfg.CatalogMachine.View().Splits) > 0 {
		wait = scanWait
	}
	return scan, gs.retryRead(ctx, wait, func(view *catalogfsm.View) error {
		scan.view, scan.Shards = view, make([]ShardSummary, view.Shards())
		scan.first, scan.last = slotsIn(view)
		var asking errgroup.Group
		for i, slots := range view.SlotCounts()[1:] {
			if scan.first == scan.last && view.Route(scan.first) != uint32(i+1) {
				continue
			}
			asking.Go(func() (err error) {
				scan.Shards[i], err = gs.summarize(ctx, uint32(i+1), policy)
				if err == nil && scan.Shards[i].Slots != slots {
					return ErrSplitting
				}
				return err
			})
		}
		return asking.Wait()
	})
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
	if catalog, _ := sc.gs.Catalog(); sc.view.HasGrown() { // other nodes may be ahead of this one
		err = catalog.CatchUp(ctx)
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
	for slot := sc.first; slot <= sc.last; slot++ {
		for progress[slot] < end {
			var shard uint32
			start := sc.Shards[sc.view.Route(slot)-1]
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
