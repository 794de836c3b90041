package httpapi

import (
	"sync"

	"github.com/rlstore/rlstore/fair"
)

// A node counts the memory for each caller's requests in flight.
const (
	// maxRequestBytes limits the memory for requests in flight.
	maxRequestBytes = 256 << 20
	// requestBytes is the memory for a request with a small body. So a node has at most 4096 requests
	// in flight, more than it can answer in time.
	requestBytes = 64 << 10
	// bodyFactor is the memory per byte of a larger body: the raw body, its decoded form, the log
	// entry and the response.
	bodyFactor = 4
)

// quota is a [fair.Share] for concurrent use.
type quota struct {
	mu    sync.Mutex
	share fair.Share
}

func newQuota(total int) *quota { return &quota{share: fair.Share{Total: total}} }

func (q *quota) take(caller uint64, n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.share.Take(caller, n)
}

func (q *quota) giveBack(caller uint64, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.share.Add(caller, -n)
}

// used returns what all callers hold together.
func (q *quota) used() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.share.Used()
}
