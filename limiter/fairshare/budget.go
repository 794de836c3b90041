// Package fairshare keeps a greedy caller from starving the others by limiting its share of connections ([LimitConns]) and
// of request memory ([Budget]). CPU time is divided by the limiter's forwarding queues.
package fairshare

import (
	"sync"

	"github.com/rlstore/rlstore/internal/cluster/fair"
)

// Estimates of the memory for requests in flight.
const (
	// TotalBytes is the limit for all requests of a node.
	TotalBytes = 256 << 20
	// RequestBytes is the memory for a request with a small body. This limits a node to 4096 requests in
	// flight, which is more than it can answer in time.
	RequestBytes = 64 << 10
	// TakeBytes replaces RequestBytes while a single take waits for its shard. In an outage, that lasts two
	// seconds. So a caller can have 8192 of them: one on each connection that its address may open.
	TakeBytes = TotalBytes / maxConns
	// BodyFactor is the memory per byte of a larger body: the raw body, its decoded form, the log
	// entry and the response.
	BodyFactor = 4
)

// Budget is a [fair.Share] for concurrent use.
type Budget struct {
	mu    sync.Mutex
	share fair.Share
}

// NewBudget returns a budget of the given size.
func NewBudget(total int) *Budget { return &Budget{share: fair.Share{Total: total}} }

// Acquire gives a caller n more units, or returns false if that would exceed its share.
func (b *Budget) Acquire(caller uint64, n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.share.Take(caller, n)
}

// Release undoes Acquire.
func (b *Budget) Release(caller uint64, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.share.Add(caller, -n)
}

// Used returns the total held by all callers.
func (b *Budget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.share.Used()
}
