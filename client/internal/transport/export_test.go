package transport

// IdleStreams returns how many open streams are waiting for a batch. No batch may be in flight.
func (n *Node) IdleStreams() (count int) {
	for range len(n.streams.idle) {
		if s := <-n.streams.idle; s.usable() {
			n.streams.idle <- s
			count++
		}
	}
	return count
}
