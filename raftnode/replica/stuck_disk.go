package replica

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/raftnode/member"
)

// A leader whose disk hangs still sends heartbeats, so its followers notice nothing. It has to give up by itself.

// stuckAfter returns how long a write of entries may take: 300 ms with the default timeout.
func (r *Replica) stuckAfter() time.Duration { return r.cfg.ElectionTimeout * 3 / 10 }

// DiskStuck reports whether a write of entries is taking too long. The replica can't follow its leader meanwhile.
func (r *Replica) DiskStuck() bool { return r.writeHasLasted(r.stuckAfter()) }

func (r *Replica) writeHasLasted(d time.Duration) bool {
	since := r.log.AppendingSince()
	return !since.IsZero() && time.Since(since) >= d
}

// LastWrites returns when the last write of entries ended that was stuck, and the last one that wasn't. Either may be zero.
func (r *Replica) LastWrites() (slow, fast time.Time) {
	r.lastWrites.Lock()
	defer r.lastWrites.Unlock()
	return r.lastWrites.slow, r.lastWrites.fast
}

// TakeFastestWrite returns the time of the fastest write of entries since the last call, or 0 if there was none.
func (r *Replica) TakeFastestWrite() (took time.Duration) {
	r.lastWrites.Lock()
	defer r.lastWrites.Unlock()
	took, r.lastWrites.fastest = r.lastWrites.fastest, 0
	return took
}

type lastWrites struct {
	sync.Mutex
	slow, fast time.Time
	fastest    time.Duration
}

func (r *Replica) recordWrite(took time.Duration) {
	r.lastWrites.Lock()
	defer r.lastWrites.Unlock()
	r.lastWrites.fastest = min(cmp.Or(r.lastWrites.fastest, took), took)
	if took >= r.stuckAfter() {
		r.lastWrites.slow = time.Now()
	} else {
		r.lastWrites.fast = time.Now()
	}
}

// watchDisk hands the leadership to a follower if a write is stuck, until ctx ends.
func (r *Replica) watchDisk(ctx context.Context) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait) == nil; {
		since := r.log.AppendingSince()
		isStuck := func() bool { return r.log.AppendingSince().Equal(since) }
		switch {
		case since.IsZero():
			wait = r.stuckAfter() * 3 / 4
		case lasts(ctx, since, r.stuckAfter(), isStuck) && r.abdicate():
			wait = r.cfg.ElectionTimeout
		default:
			wait = 0
		}
	}
}

// abdicate tells the fittest follower with the longest log to stand for election, and reports whether it does. Unlike
// [Replica.TransferTo], it needs nothing from the library, which may be waiting for the disk.
//
// It does nothing unless a majority can do without this node, and has faster disks. If all disks are slow, an election
// would only add to their work.
func (r *Replica) abdicate() bool {
	voters := votersAmong(r.raftServers())
	quick := r.transport.followers.quick(r.Term(), voters, r.cfg.ElectionTimeout/2, r.stuckAfter()*2/3)
	if len(quick) < majorityOf(voters) || !r.IsLeader() {
		return false
	}
	slices.SortStableFunc(quick, func(a, b progress) int {
		return cmp.Or(cmp.Compare(b.stored, a.stored), r.cfg.Fitness(member.ID(a.id)).Compare(r.cfg.Fitness(member.ID(b.id))))
	})
	for _, f := range quick {
		addr, err := r.cfg.Addresses.ServerAddr(f.id)
		if err == nil && r.transport.TimeoutNow(f.id, addr, timeoutNow(), &raft.TimeoutNowResponse{}) == nil {
			r.metrics.countElection(DiskStuck)
			r.cfg.Logger.Warn("a write to the log is stuck, so another node takes over; check the disk", "to", member.ID(f.id))
			return true
		}
	}
	return false
}
