// Package pace decides when a batch may start while others are in flight. The Go client, a node's forwarding queues and
// the coalescer all use it, so their delays add up. See docs/decisions/0046.
//
// A batch that waits for its predecessor grows, which saves CPU time. If the predecessor spends its time on the network
// or in a disk sync, however, waiting only adds latency. To tell these cases apart, a [Meter] compares batch latencies
// with the shortest one it has seen, called the floor:
//
//	the floor   most batches take   because                              so the next one
//	is low      any time            the cluster is near and syncs fast   waits
//	is high     about the floor     they wait for the wire or the disk   starts at once
//	is high     twice as long       they queue for CPUs                  waits
package pace

import "time"

const (
	// minTrip is the lowest floor at which batches overlap. Below it, a batch mostly needs CPUs.
	minTrip = 2 * time.Millisecond
	// maxTrip is the highest. No healthy store needs longer, and more batches would add to the load of another.
	maxTrip = 250 * time.Millisecond
	// memory is the number of batches after which one has lost about two thirds of its weight.
	memory = 16

	// eager is how many batches may be in flight before the next has to gather calls.
	eager = 4
	// perTrip is how many more start in the time of one batch, if calls keep coming.
	perTrip = 10
	// Usual is how many batches a busy [Gate] has in flight at most, while they all take about the floor.
	Usual = eager + perTrip
	// Max is how many it allows. It only gets there if the cluster is slow, and then larger batches help.
	Max = 2 * perTrip
)

// Meter finds out whether the batches for one shard should overlap. Its user's lock guards it.
type Meter struct {
	floor     Floor
	slowShare float64 // of the recent batches, from 0 to 1
}

// Record records how long a batch took that has succeeded.
func (m *Meter) Record(took time.Duration) {
	if m.Trip() > 0 { // if overlapping batches could raise the floor, they would hide the load that they cause
		m.floor.Keep()
	}
	m.floor.Add(took)
	m.slowShare -= m.slowShare / memory
	if took > 2*m.floor.Get() {
		m.slowShare += 1.0 / memory
	}
}

// Trip returns the time that a batch spends on the wire and the disk, or 0 if batches should not overlap.
func (m *Meter) Trip() time.Duration {
	floor := m.floor.Get()
	if floor < minTrip || floor > maxTrip || m.slowShare > 0.5 {
		return 0
	}
	return floor
}

// Gap returns how long after the previous batch the next one may start. If ok is false, a batch must end first.
func Gap(trip time.Duration, inFlight int) (gap time.Duration, ok bool) {
	if inFlight < eager {
		return 0, true
	}
	if inFlight >= Max {
		return 0, false
	}
	return trip / perTrip, true
}

// Gate spreads the batches of one sender over a trip. Its user's lock guards it.
type Gate struct {
	lastStart time.Time
	timer     *time.Timer // see IsDue
}

// Start records that a batch starts.
func (g *Gate) Start() { g.lastStart = time.Now() }

// IsDue reports whether a batch may join those in flight, if each of them needs a trip. If it only has to gather calls
// for a little longer, wake is called then, in a goroutine of its own. Otherwise, ask again when a batch has ended.
func (g *Gate) IsDue(trip time.Duration, inFlight int, wake func()) bool {
	gap, ok := Gap(trip, inFlight)
	if gap == 0 {
		return ok
	}
	wait := gap - time.Since(g.lastStart)
	if wait <= 0 {
		return true
	}
	if g.timer != nil {
		g.timer.Stop()
	}
	g.timer = time.AfterFunc(wait, wake)
	return false
}
