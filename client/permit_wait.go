package client

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/batcher"
)

// The store keeps no queue for permits. So the calls of one client wait in a line for each key, and only the first one asks.

// permitPoll is how often it asks, unless this client releases a permit of the key first.
const permitPoll = 50 * time.Millisecond

// lineName says which calls wait for the same permits.
type lineName struct {
	Budget
	inline   string
	priority bool
}

type permitLine struct {
	calls    list.List                // of chan struct{}, which is closed when its call is the first
	released chan struct{}            // capacity 1
	denial   atomic.Pointer[Decision] // the latest, or nil
}

// permitLines has the lines that are not empty. The zero value has none.
type permitLines struct {
	mu    sync.Mutex // also guards the calls of each line
	lines map[lineName]*permitLine
}

// join adds a call to the end of a line.
func (pl *permitLines) join(name lineName) (_ *permitLine, isFirst <-chan struct{}, leave func()) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	line, first := pl.lines[name], make(chan struct{})
	if line == nil {
		if pl.lines == nil {
			pl.lines = map[lineName]*permitLine{}
		}
		line = &permitLine{released: make(chan struct{}, 1)}
		pl.lines[name] = line
		close(first)
	}
	place := line.calls.PushBack(first)
	return line, first, func() {
		pl.mu.Lock()
		defer pl.mu.Unlock()
		wasFirst := line.calls.Front() == place
		line.calls.Remove(place)
		if next := line.calls.Front(); next == nil {
			delete(pl.lines, name)
		} else if wasFirst {
			close(next.Value.(chan struct{}))
		}
	}
}

// noteRelease lets the first calls of a key ask at once.
func (pl *permitLines) noteRelease(name lineName) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	for _, name.priority = range [...]bool{true, false} {
		if line := pl.lines[name]; line != nil && len(line.released) == 0 {
			line.released <- struct{}{}
		}
	}
}

func lineNameOf(item *batcher.Item) lineName {
	return lineName{item.BudgetAt(0), item.Inline, item.Priority}
}

// awaitPermit is [Client.Acquire] with [MaxWait]. acquire asks once.
func (c *Client) awaitPermit(ctx context.Context, name lineName, maxWait time.Duration,
	acquire func(context.Context) (*Permit, error)) (*Permit, error) {
	line, isFirst, leave := c.permitLines.join(name)
	defer leave()
	timeIsUp, isLast := time.After(maxWait), false
	select {
	case <-isFirst:
	case <-timeIsUp:
		if denial := line.denial.Load(); denial != nil {
			return &Permit{Decision: *denial, c: c}, nil
		}
		isLast = true
	case <-ctx.Done():
		return nil, c.checkOpen(ctx)
	}
	for {
		p, err := acquire(ctx)
		if err != nil || p.Allowed || isLast {
			return p, err
		}
		line.denial.Store(new(p.Decision))
		select {
		case <-line.released:
		case <-time.After(min(permitPoll, max(time.Millisecond, p.RetryAfter))):
		case <-timeIsUp:
			return p, nil
		case <-ctx.Done():
			return nil, c.checkOpen(ctx)
		}
	}
}
