package replica

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

// detector decides whether a follower has lost its leader. It may be wrong: that costs an election at worst.
//
// Silence is relative, as in TigerBeetle's FaultDetector. A follower measures the gaps between heartbeats, so it is
// more patient on a busy machine, or with a leader that is far away.
type detector struct {
	timeout time.Duration // the library's; it sends a heartbeat after a tenth to a fifth of this

	mu          sync.Mutex
	heartbeatAt time.Time
	leaderTerm  uint64        // of that heartbeat
	longGap     time.Duration // a recent maximum of the time between two heartbeats
	silentSince time.Time     // the last contact before the last silence that was too long
	exitedTerm  uint64        // the last term whose leader's process has exited
	exitedAt    time.Time
}

// gapDecay is the number of heartbeats after which a long gap has lost about two thirds of its weight.
const gapDecay = 32

// newDetector returns a detector that is more patient at first, because it doesn't know the network yet.
func newDetector(timeout time.Duration) *detector {
	return &detector{timeout: timeout, longGap: timeout / 4}
}

// recordHeartbeat measures the time since the last heartbeat of the same leader.
func (d *detector) recordHeartbeat(term uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if term < d.leaderTerm {
		return
	}
	gap := time.Since(d.heartbeatAt)
	if term == d.leaderTerm && gap < d.timeout { // a longer one was an outage
		d.longGap = max(gap, d.longGap-d.longGap/gapDecay)
	}
	d.heartbeatAt, d.leaderTerm = time.Now(), term
}

// patience returns how long a leader may be unresponsive: 350 ms on a quiet network with the default timeout.
func (d *detector) patience() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(d.timeout, max(d.longGap, d.timeout/5)*7/4)
}

// recordSilence records that the leader has been unresponsive for too long since its last contact.
func (d *detector) recordSilence(lastContact time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.silentSince = lastContact
}

// recordExit records that the process of a term's leader has exited. It reports whether that is news.
func (d *detector) recordExit(term uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	isNews := term != d.exitedTerm
	d.exitedTerm, d.exitedAt = term, time.Now()
	return isNews
}

// verdict returns why the leader of a term counts as lost, or "" if it doesn't.
func (d *detector) verdict(term uint64, lastContact time.Time) Cause {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case term == d.exitedTerm && time.Since(d.exitedAt) < d.timeout: // by then it is unresponsive, or it was a mistake
		return LeaderExited
	case !lastContact.IsZero() && lastContact.Equal(d.silentSince):
		return LeaderSilent
	}
	return ""
}

// finalSteps is the number of steps in which [lasts] waits for the last quarter of its time.
const finalSteps = 4

// lasts waits until something that began at since has gone on for d, and reports whether it still does. If this process
// is paused meanwhile, it waits a little longer, so that the others have time to show that they are alive.
func lasts(ctx context.Context, since time.Time, d time.Duration, goesOn func() bool) bool {
	wait := time.Until(since.Add(d * 3 / 4))
	for range 1 + finalSteps {
		if backoff.Sleep(ctx, wait) != nil || !goesOn() {
			return false
		}
		wait = d / 4 / finalSteps
	}
	return true
}
