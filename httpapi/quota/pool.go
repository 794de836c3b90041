// Package quota keeps a greedy caller from starving the others. It limits three things: connections ([LimitConns]),
// memory for requests ([Pool]) and processor time ([Turns]).
package quota

import (
	"sync"

	"github.com/rlstore/rlstore/internal/fair"
)

// Estimates of the memory for requests in flight.
const (
	// TotalBytes is the limit for all requests of a node.
	TotalBytes = 256 << 20
	// RequestBytes is the memory for a request with a small body. This limits a node to 4096 requests in
	// flight, which is more than it can answer in time.
	RequestBytes = 64 << 10
	// BodyFactor is the memory per byte of a larger body: the raw body, its decoded form, the log
	// entry and the response.
	BodyFactor = 4
)

// Pool is a [fair.Share] for concurrent use.
type Pool struct {
	mu    sync.Mutex
	share fair.Share
}

// NewPool returns a pool of the given size.
func NewPool(total int) *Pool { return &Pool{share: fair.Share{Total: total}} }

// Take gives a caller n more units, or returns false if that would exceed its share.
func (p *Pool) Take(caller uint64, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.share.Take(caller, n)
}

// Return undoes Take.
func (p *Pool) Return(caller uint64, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.share.Add(caller, -n)
}

// Used returns the total held by all callers.
func (p *Pool) Used() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.share.Used()
}
