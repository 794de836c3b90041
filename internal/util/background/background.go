// Package background tracks a group of goroutines that are stopped together, such as those belonging to one client.
package background

import (
	"context"
	"sync"
)

// Group is a set of goroutines that end together. It is safe for concurrent use.
type Group struct {
	ctx context.Context

	mu      sync.Mutex // so that nothing is added to running once ctx has ended
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// NewGroup returns an empty group.
func NewGroup() *Group {
	g := new(Group)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// Context returns a context that ends with [Group.Close].
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f in a goroutine. f must return soon after the context has ended. f runs even if the context has already
// ended, so callers need no special case for a closed group.
func (g *Group) Go(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		go f()
		return
	}
	g.running.Go(f)
}

// Close ends the context, and waits for the goroutines that were started before that.
func (g *Group) Close() {
	g.mu.Lock()
	g.cancel()
	g.mu.Unlock()
	g.running.Wait()
}
