package clustertime

import "sync"

// Timekeeper keeps the cluster time of one shard on one node.
//
// The leader takes each entry's timestamp from [Timekeeper.Now]. Every node notes, by its own steady
// clock, when the newest entry arrived. A new leader continues from the last timestamp plus
// the time since then.
//
// Invariant: between two timestamps in the log, cluster time grows by no more than the time
// that really passed, apart from the drift of the machines' clocks. A change of leader
// preserves this, because an entry arrives after it got its timestamp. The time in between is lost,
// so cluster time may be slow but is never fast.
//
// A Timekeeper is safe for concurrent use.
type Timekeeper struct {
	steady *SteadyClock

	mu        sync.Mutex // guards the rest
	arrivedAt int64      // when the newest timestamp arrived, or a later reading of steady

	// The timestamp dated was made no later than when steady showed datedAt; see RecordAge. Both are 0 at first.
	dated   uint64
	datedAt int64

	// When steady showed baseAt, cluster time was base. BecomeLeader sets both.
	base   uint64
	baseAt int64
}

// NewTimekeeper returns the timekeeper of a shard on a node that has just started. Call it
// before the log is opened: all entries on disk arrived earlier.
func NewTimekeeper(s *SteadyClock) *Timekeeper {
	return &Timekeeper{steady: s, arrivedAt: s.Now()}
}

// RecordArrival notes that this node got new timestamps, in entries or in a snapshot. Call it before
// they are applied. Entries without a timestamp, such as those that Raft makes itself, don't count. If they
// did, the time since the last timestamp would be lost at each election.
func (t *Timekeeper) RecordArrival() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.arrivedAt = t.steady.Now()
}

// RecordAge notes what a member has said: its cluster time was age ahead of a timestamp. heardAt is the steady clock's
// reading when that message arrived. It corrects the arrival of a timestamp that this node got late, or before a
// restart.
func (t *Timekeeper) RecordAge(timestamp, age uint64, heardAt int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at := heardAt - int64(age); timestamp > t.dated || timestamp == t.dated && at < t.datedAt {
		t.dated, t.datedAt = timestamp, at
	}
}

// arrivalOf returns the earliest reading of steady at which the last timestamp is known to have existed.
func (t *Timekeeper) arrivalOf(lastTimestamp uint64) int64 {
	if lastTimestamp != 0 && lastTimestamp == t.dated {
		return min(t.arrivedAt, t.datedAt)
	}
	return t.arrivedAt
}

// BecomeLeader starts cluster time on a new leader, after its Barrier. lastTimestamp is the last timestamp
// that the state machine has applied.
//
// [Timekeeper.Now] may then return less than in an earlier term of this node, if the last
// timestamps of that term were lost. So an entry must be proposed in the term of its timestamp.
func (t *Timekeeper) BecomeLeader(lastTimestamp uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.base, t.baseAt = lastTimestamp, t.arrivalOf(lastTimestamp)
}

// Now returns the cluster time in nanoseconds. Only a leader may call it, after
// [Timekeeper.BecomeLeader]. Within a term it never goes back.
func (t *Timekeeper) Now() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.base + uint64(t.steady.Now()-t.baseAt)
}

// Estimate returns the approximate cluster time, on any node. lastTimestamp is the last timestamp that the
// state machine has applied. The result is briefly too low when a newer timestamp has
// arrived but is not applied yet. After a restart, it is too low until the next timestamp or [Timekeeper.RecordAge].
func (t *Timekeeper) Estimate(lastTimestamp uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return lastTimestamp + uint64(t.steady.Now()-t.arrivalOf(lastTimestamp))
}
