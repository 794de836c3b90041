package fsm

// lookahead is how many buckets are prefetched at once.
const lookahead = 32

// prefetch brings the buckets of the next operations into the processor's cache. It changes nothing.
//
// A lookup spends most of its time waiting for memory: first for the index, then for the record. In
// these short loops, the processor waits for many of them at the same time. Go has no prefetch
// instruction, so the loops add up what they read, and noinline keeps the compiler from dropping the sum.
//
//go:noinline
func (t *table) prefetch(next []hashedOp) (sum uint64) {
	for i := range next {
		if x := &t.stripes[stripeOf(next[i].hash)].index; x.n > 0 {
			sum += x.slots[x.home(tagOf(next[i].hash))]
		}
	}
	var slots [lookahead]uint64
	for i := range next {
		slots[i] = t.stripes[stripeOf(next[i].hash)].index.first(tagOf(next[i].hash))
	}
	for i := range next {
		if slots[i] != 0 {
			r := t.stripes[stripeOf(next[i].hash)].record(slotValue(slots[i]))
			sum += uint64(r[0] + r[min(len(r), 64)-1]) // a record often spans two cache lines
		}
	}
	return sum
}
