package transport

import (
	"context"
	"net/http"
	"slices"
	"sort"
	"sync"
	"time"
)

const (
	// quickAnswer is how long a batch may take, apart from the network, if its node is not slow.
	quickAnswer = 50 * time.Millisecond
	// growEvery is the shortest time in which a pool grows by one.
	growEvery = 100 * time.Millisecond
)

// pool has the connections for the calls that go to a node as HTTP requests. Each is an [http.Client] with at most one
// connection. So if a caller leaves during a handshake, the next one waits for that, instead of starting another.
//
//	this call                         gets a connection
//	the only open one of its shard    at once, so that a stuck shard holds up no other
//	a further one                     if there is a spare place. Their number grows only while answers are quick
//	one that needs its own place      at once, such as a batch that can't grow by waiting
//
// Pings and requests for routes count as shard 0. So they never wait for a batch, only for another question that the
// node answers at once, and that says as much about it. But a node's first batch goes alone: it may get a stream for all.
type pool struct {
	newClient   func() *http.Client
	isDismissed func() bool // calls have a better way. Call wake when that begins

	mu        sync.Mutex
	free      []freeConn // the longest unused first
	inUse     int
	waiting   int
	hasAnswer bool
	open      map[uint32]int // calls by shard, without those that get a connection anyway
	spare     int
	spareUse  int // at most spare
	grownAt   time.Time
	changed   chan struct{} // closed and replaced when waiting calls should look again
}

type freeConn struct {
	*http.Client
	since time.Time
}

func newPool(newClient func() *http.Client, isDismissed func() bool) *pool {
	return &pool{newClient: newClient, isDismissed: isDismissed, open: map[uint32]int{}, changed: make(chan struct{})}
}

// acquire waits for a connection. It returns nil if ctx ends, or the pool is dismissed.
func (p *pool) acquire(ctx context.Context, c call) *http.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.isDismissed() && ctx.Err() == nil {
		if p.hasPlace(c) {
			return p.take(c)
		}
		changed := p.changed
		p.waiting++
		p.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		p.mu.Lock()
		p.waiting--
	}
	return nil
}

func (p *pool) hasPlace(c call) bool {
	switch {
	case c.NeedsOwnPlace:
		return true
	case !c.kind.IsBatch() && !p.hasAnswer && p.spare == 0:
		return p.inUse == 0
	}
	return p.open[c.Shard] == 0 || p.spareUse < p.spare
}

func (p *pool) take(c call) *http.Client {
	p.count(c, +1)
	if len(p.free) == 0 {
		return p.newClient()
	}
	last := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	return last.Client
}

func (p *pool) count(c call, change int) {
	p.inUse += change
	if !c.NeedsOwnPlace {
		before := p.open[c.Shard]
		p.open[c.Shard] += change
		p.spareUse += max(0, before+change-1) - max(0, before-1)
	}
}

// release undoes acquire. conn is nil if it has become a stream.
func (p *pool) release(c call, conn *http.Client) {
	p.change(func() {
		p.count(c, -1)
		if conn != nil {
			p.free = append(p.free, freeConn{conn, time.Now()})
		}
	})
}

// recordAnswer must come before release. wasQuick says that a batch has taken hardly longer than the network.
func (p *pool) recordAnswer(wasQuick bool) {
	p.change(func() {
		p.hasAnswer = true
		isFull := p.waiting > 0 || p.spare > 0 && p.spareUse == p.spare
		if isFull && wasQuick && time.Since(p.grownAt) >= growEvery {
			p.spare++
			p.grownAt = time.Now()
		}
	})
}

// places returns how many batches of a shard fit, if no other shard has several.
func (p *pool) places() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return 1 + p.spare
}

// growTo makes room for the batches that overlap on their way to a far node.
func (p *pool) growTo(spare int) { p.change(func() { p.spare = max(p.spare, spare) }) }

// closeUnusedSince closes the connections that have been free since t, or longer.
func (p *pool) closeUnusedSince(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	count := sort.Search(len(p.free), func(i int) bool { return p.free[i].since.After(t) })
	for _, conn := range p.free[:count] {
		conn.CloseIdleConnections()
	}
	p.free = slices.Delete(p.free, 0, count)
}

func (p *pool) wake() { p.change(func() {}) }

// change calls f with the lock held, and makes the waiting calls look again.
func (p *pool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	close(p.changed)
	p.changed = make(chan struct{})
}
