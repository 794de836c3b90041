package membucket

import (
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// A take can time out on its way to the cluster, and then be decided by a soft bucket. The cluster may have charged it
// all the same. So the bucket doesn't sync until it knows, and then leaves out what the cluster has charged.
//
// Only the sums of a key count, because the two may have seen its takes in a different order. With one token left, the
// cluster may allow Ann's take, and the bucket Bob's. Then there is nothing to report.

// Outcome is what the cluster has done with a batch. It is safe for concurrent use.
type Outcome struct {
	mu       sync.Mutex // is locked after entry.mu
	isFinal  bool
	isKnown  bool
	statuses []wire.Status // by operation; empty if the batch was not applied
	waiting  []*soft
}

// LostOp is an operation in a batch that may have been applied. If Outcome is nil, nobody will find out more.
type LostOp struct {
	Outcome *Outcome
	Index   int
}

// Finish records the shard's reply to the batch's number, without consuming it. An empty reply says that the batch was
// not applied, and nil that nobody knows. Only the first call counts. Finish may call [Config.Send].
func (o *Outcome) Finish(reply *wire.Reply) {
	o.mu.Lock()
	if !o.isFinal && reply != nil {
		o.statuses, o.isKnown = statusesOf(*reply)
	}
	o.isFinal = true
	waiting := o.waiting
	o.waiting = nil
	o.mu.Unlock()
	for _, s := range waiting {
		s.mu.Lock()
		s.syncIfSettled(s.table.now())
		s.unlockAndSend()
	}
}

// IsFinal reports whether Finish has been called.
func (o *Outcome) IsFinal() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.isFinal
}

func statusesOf(reply wire.Reply) (statuses []wire.Status, isKnown bool) {
	var res wire.Result
	for range reply.N {
		if _, err := reply.Next(&res); err != nil || res.Status == wire.StatusError && res.Code == api.SessionStale {
			return nil, false
		}
		statuses = append(statuses, res.Status)
	}
	return statuses, true
}

// doubtfulTake is a take that a soft bucket has decided, although the cluster may have done so, too.
type doubtfulTake struct {
	attempts  []LostOp // the cluster charges at most one of them, because they have the same id
	cost      int64
	spent     int64 // by the bucket: its cost, or 0
	overdraws bool  // even a denial charges it
}

func (t *doubtfulTake) isFinal() bool {
	return !slices.ContainsFunc(t.attempts, func(d LostOp) bool { return !d.Outcome.IsFinal() })
}

// charged returns the tokens that the cluster has charged for the take.
func (t *doubtfulTake) charged() (tokens int64, isKnown bool) {
	isKnown = true
	for _, attempt := range t.attempts {
		isCharged, knowsAttempt := attempt.isCharged(t.overdraws)
		if isCharged {
			return t.cost, true
		}
		isKnown = isKnown && knowsAttempt
	}
	return 0, isKnown
}

func (d LostOp) isCharged(overdraws bool) (isCharged, isKnown bool) {
	o := d.Outcome
	o.mu.Lock()
	defer o.mu.Unlock()
	if d.Index >= len(o.statuses) {
		return false, o.isKnown
	}
	status := o.statuses[d.Index]
	return status == wire.StatusAllowed || status == wire.StatusDenied && overdraws, true
}

// addDoubt keeps the bucket from syncing until it knows what has become of a take that it has just decided. It does
// nothing if the take can't have reached the cluster. s.mu is held.
func (s *soft) addDoubt(now instant, op *wire.Op, d Decision, outage Outage) {
	attempts := s.table.attempts.before(s.policy, op)
	switch {
	case outage.MayBeApplied && outage.LostOp.Outcome == nil:
		attempts = append(attempts, LostOp{Outcome: &Outcome{isFinal: true}})
	case outage.MayBeApplied:
		attempts = append(attempts, outage.LostOp)
	case len(attempts) == 0:
		return
	}
	take := doubtfulTake{attempts: attempts, cost: op.Cost, overdraws: op.Overdraw && !op.Rejects}
	if d.isCharged() {
		take.spent = op.Cost
	}
	if len(s.doubts) == 0 {
		s.standIn = &Request{entry: s.entry, done: make(chan struct{})}
		s.open = append(s.open, s.standIn)
	}
	s.doubts = append(s.doubts, take)
	s.inDoubt += take.spent

	for _, doubt := range attempts {
		doubt.Outcome.mu.Lock()
		if !doubt.Outcome.isFinal {
			doubt.Outcome.waiting = append(doubt.Outcome.waiting, s)
		}
		doubt.Outcome.mu.Unlock()
	}
	s.settleDoubts(now)
}

// settleDoubts takes what the cluster has charged off the next sync. It reports whether that has ended the last doubt.
// s.mu is held.
func (s *soft) settleDoubts(now instant) bool {
	if len(s.doubts) == 0 {
		return false
	}
	for ; len(s.doubts) > 0; s.doubts = s.doubts[1:] {
		take := &s.doubts[0]
		if !take.isFinal() && !s.table.stopped.Load() {
			return false
		}
		charged, isKnown := take.charged()
		if !isKnown { // the customer gets the benefit
			charged = take.spent
			s.table.giveUpOn(s.policy, take.spent, s.hasMeters())
		}
		s.bucket.keepFromCluster(now, charged)
		s.inDoubt -= take.spent
	}
	s.open = slices.DeleteFunc(s.open, func(r *Request) bool { return r == s.standIn })
	close(s.standIn.done)
	return true
}

// syncIfSettled syncs if the last doubt has just ended. s.mu is held.
func (s *soft) syncIfSettled(now instant) {
	if s.settleDoubts(now) {
		s.scheduleMaintenance(now, s.maintain(now))
	}
}
