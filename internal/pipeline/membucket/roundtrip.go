package membucket

import (
	"sync/atomic"
	"time"
)

// farAway is the shortest round trip that leases plan for. If the cluster is nearer, a take that finds no tokens may as
// well wait for it, and get an exact answer.
const farAway = 20 * time.Millisecond

// roundTrip estimates how long the cluster takes to answer a request for a lease. It is safe for concurrent use, but
// concurrent samples may count as one.
//
// The estimate falls at once and rises slowly, so an election or a slow disk doesn't make a near cluster seem far.
type roundTrip struct {
	nanos      atomic.Int64 // 0 until the first answer
	measuredAt atomic.Int64 // an instant
}

func (t *roundTrip) add(now instant, sample time.Duration) {
	if old := time.Duration(t.nanos.Load()); old != 0 {
		sample = min(sample, old+old/8)
	}
	t.nanos.Store(int64(max(sample, time.Microsecond)))
	t.measuredAt.Store(int64(now))
}

// ifFar returns the estimate, or 0 if the cluster is near.
func (t *roundTrip) ifFar() time.Duration {
	if d := time.Duration(t.nanos.Load()); d >= farAway {
		return d
	}
	return 0
}

// outlasts reports whether a lease would arrive too late to be of use. Only requests for leases measure the round trip,
// so an old estimate doesn't count.
func (t *roundTrip) outlasts(now instant, ttl time.Duration) bool {
	return t.ifFar() > ttl/2 && now.sub(instant(t.measuredAt.Load())) < 10*time.Second
}
