package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/table"
)

// Capture is the state as of one entry. It shares memory with the machine. Until Release, the
// machine copies what it changes.
type Capture struct {
	metadata
	m      *Machine
	broken error

	sets        []*limitSet
	buckets     *table.Capture
	dedupChunks [][]byte
	sessions    []*session
	holds       []*hold
	settled     [][]settledHold
}

// Capture returns the current state, for [Capture.WriteTo]. It may be called from any goroutine.
// It copies a pointer for each KiB of buckets, each session and each hold.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &Capture{
		m:           m,
		metadata:    m.metadata,
		broken:      m.broken,
		sets:        slices.Clone(m.sets.byID),
		buckets:     m.table.Capture(),
		dedupChunks: slices.Clone(m.dedup.chunks),
		sessions:    m.sessions.capture(),
		holds:       m.holds.list(),
		settled:     slices.Clone(m.holds.settled.chunks),
	}
	// The first chunk of each queue may begin with items that were already removed.
	if m.dedup.n > 0 {
		c.dedupChunks[0] = m.dedup.record(&m.dedup.ring[m.dedup.head])
	}
	if len(c.settled) > 0 {
		c.settled[0] = c.settled[0][m.holds.settled.head%settledChunk:]
	}
	return c
}

// Release stops sharing memory with the machine. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.buckets.Release()
	c.buckets, c.dedupChunks, c.sessions, c.holds, c.settled = nil, nil, nil, nil, nil
}
