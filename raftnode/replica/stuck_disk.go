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

// rideOut is how long a stall may last while followers cover all entries. It is half of what ends the process.
const rideOut = 5 * time.Second

// stuckAfter returns how long a write of entries may take: 300 ms with the default timeout.
func (r *Replica) stuckAfter() time.Duration { return r.cfg.ElectionTimeout * 3 / 10 }

// DiskStuck reports whether a write of entries is taking too long. The replica can't follow its leader meanwhile.
func (r *Replica) DiskStuck() bool { return hasLasted(r.log.AppendingSince(), r.stuckAfter()) }

func hasLasted(since time.Time, d time.Duration) bool {
	return !since.IsZero() && time.Since(since) >= d
}

// LastWrites returns when the last write of entries ended that showed a slow disk, and the last one that wasn't stuck.
// Either may be zero.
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
	suspect    bool // the next write that is stuck counts as slow. A single one is not worth two elections
}

func (r *Replica) recordWrite(took time.Duration) {
	r.lastWrites.Lock()
	defer r.lastWrites.Unlock()
	r.lastWrites.fastest = min(cmp.Or(r.lastWrites.fastest, took), took)
	wasStuck := took >= r.stuckAfter()
	if !wasStuck {
		r.lastWrites.fast = time.Now()
	} else if r.lastWrites.suspect {
		r.lastWrites.slow = time.Now()
	}
	r.lastWrites.suspect = wasStuck
}

// watchDisk hands the leadership to a follower if a stuck write holds up an entry or doesn't end, until ctx ends.
func (r *Replica) watchDisk(ctx context.Context) {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait) == nil; {
		if hasLasted(r.log.AppendingSince(), rideOut+r.stuckAfter()) {
			r.pauseAndAbdicate(ctx)
		}
		since := r.log.HeldUpSince()
		isStuck := func() bool { return r.log.HeldUpSince().Equal(since) }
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

// pauseAndAbdicate stops the flow of entries for the election, or the successor could lose to a longer log.
func (r *Replica) pauseAndAbdicate(ctx context.Context) {
	if len(r.successors()) == 0 || !r.transferring.TryAcquire(1) {
		return
	}
	defer r.transferring.Release(1)
	pauseCtx, cancel := context.WithTimeout(ctx, r.stuckAfter())
	defer cancel()
	resume, err := r.hooks.Pause(pauseCtx)
	if err != nil {
		return
	}
	defer resume()
	if r.abdicate() {
		_ = backoff.Sleep(ctx, r.cfg.ElectionTimeout)
	}
}

// successors returns the followers that could replace a leader with a stuck disk, by the length of their logs and then
// by fitness. There are none unless a majority can do without this node, and has faster disks. If all disks are slow,
// an election would only add to their work.
func (r *Replica) successors() []progress {
	voters := votersAmong(r.raftServers())
	quick := r.transport.followers.quick(r.Term(), voters, r.cfg.ElectionTimeout/2, r.stuckAfter()*2/3)
	if len(quick) < majorityOf(voters) || !r.IsLeader() {
		return nil
	}
	slices.SortStableFunc(quick, func(a, b progress) int {
		return cmp.Or(cmp.Compare(b.stored, a.stored), r.cfg.Fitness(member.ID(a.id)).Compare(r.cfg.Fitness(member.ID(b.id))))
	})
	return quick
}

// abdicate tells a successor to stand for election, and reports whether one does. Unlike [Replica.TransferTo], it needs
// nothing from the library, which may be waiting for the disk.
func (r *Replica) abdicate() bool {
	for _, f := range r.successors() {
		addr, err := r.cfg.Addresses.ServerAddr(f.id)
		if err == nil && r.transport.TimeoutNow(f.id, addr, timeoutNow(), &raft.TimeoutNowResponse{}) == nil {
			r.lastWrites.Lock()
			r.lastWrites.suspect = true
			r.lastWrites.Unlock()
			r.metrics.countElection(DiskStuck)
			r.cfg.Logger.Warn("log write stalled, so another node will take over leadership; check the disk",
				"to", member.ID(f.id))
			return true
		}
	}
	return false
}
