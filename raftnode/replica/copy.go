package replica

import (
	"io"
	"time"
)

// copyRate is how many bytes of a snapshot a group sends per second to a node without a vote. No commit
// waits for such a node, but the copy shares disks and networks with the log. Three shards use 40% of a
// gigabit link.
const copyRate = 16 << 20

// copyTime returns how long it takes to copy the given number of bytes at copyRate.
func copyTime(bytes int64) time.Duration { return time.Duration(bytes) * (time.Second / copyRate) }

// slowReader reads at copyRate.
type slowReader struct {
	from  io.Reader
	start time.Time
	read  int64
}

// Read implements [io.Reader].
func (r *slowReader) Read(p []byte) (int, error) {
	time.Sleep(copyTime(r.read) - time.Since(r.start))
	n, err := r.from.Read(p)
	r.read += int64(n)
	return n, err
}

// slowly returns a reader for a snapshot that goes to a node without a vote. The node gets as much time
// again to catch up with the log.
func (t *transport) slowly(data io.Reader, size int64) io.Reader {
	t.copyingUntil.Store(new(time.Now().Add(2 * copyTime(size))))
	return &slowReader{from: data, start: time.Now()}
}

// copying reports whether a slow copy is in progress. A new snapshot would delete the entries that the other
// node needs next, so under load, it would never catch up.
func (t *transport) copying() bool {
	until := t.copyingUntil.Load()
	return until != nil && time.Now().Before(*until)
}
