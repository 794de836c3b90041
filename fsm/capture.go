package fsm

import (
	"slices"
)

// Capture is the state as of one entry. It shares memory with the machine. Until Release, the
// machine copies what it changes.
type Capture struct {
	metadata
	m      *Machine
	broken error

	sets        []*limitSet
	pages       [][]*page
	buckets     int
	dedupChunks [][]byte
	sessions    []*session
	holds       []*hold
	settled     [][]settledHold
	cow         *cow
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
		pages:       m.table.pageList(),
		buckets:     m.table.n,
		dedupChunks: slices.Clone(m.dedup.chunks),
		sessions:    m.sessions.list(),
		holds:       m.holds.list(),
		settled:     slices.Clone(m.holds.settled.chunks),
		cow:         m.table.cow,
	}
	// The first chunk of each queue may begin with items that were already removed.
	if m.dedup.n > 0 {
		c.dedupChunks[0] = m.dedup.record(&m.dedup.ring[m.dedup.head])
	}
	if len(c.settled) > 0 {
		c.settled[0] = c.settled[0][m.holds.settled.head%settledChunk:]
	}
	c.cow.capture()
	return c
}

// Release stops sharing memory with the machine. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.cow.release()
	c.pages, c.dedupChunks, c.sessions, c.holds, c.settled = nil, nil, nil, nil, nil
}

// cow tracks copy-on-write. Memory whose epoch is less than cow.shared may still be read by a capture, so it
// must be copied before it is changed.
type cow struct {
	epoch  uint64 // current
	shared uint64
	open   int // number of captures
}

func (c *cow) capture() {
	c.epoch++
	c.shared = c.epoch
	c.open++
}

// release ends one capture. When the last one ends, nothing is shared any more.
func (c *cow) release() {
	c.open--
	if c.open == 0 {
		c.shared = 0
	}
}
