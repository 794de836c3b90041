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

	sets       []*limitSet
	buckets    *table.Capture
	requestIDs queue[dedupEntry]
	sessions   []*session
	holds      []*hold
	settled    queue[settledHold]
}

// Capture returns the current state, for [Capture.WriteTo]. It may be called from any goroutine.
// It copies a pointer for each KiB of buckets, each session and each hold.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{
		m:          m,
		metadata:   m.metadata,
		broken:     m.broken,
		sets:       slices.Clone(m.sets.byID),
		buckets:    m.table.Capture(),
		requestIDs: m.dedup.capture(),
		sessions:   m.sessions.capture(),
		holds:      m.holds.list(),
		settled:    m.holds.settled.capture(),
	}
}

// Release stops sharing memory with the machine. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.buckets.Release()
	*c = Capture{}
}
