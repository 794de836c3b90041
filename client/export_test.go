package client

import (
	"context"
	"errors"
	"maps"
	"slices"
)

// SendStopped sends a batch whose callers have already left. It reports whether the client knows
// that nothing was sent.
func SendStopped(ctx context.Context, c *Client) bool {
	s := c.dir.allSenders()[0]
	a := &attempt{batch: &batch{sender: s, progress: unsent}, body: []byte("must not be sent"), stopped: true}
	r := a.send(ctx, c, c.dir.target(s.shard))
	return errors.Is(r.err, errStopped) && a.batch.progress == unsent
}

// Waiting returns how many operations wait for a result.
func Waiting(c *Client) (n int) {
	for _, s := range c.dir.allSenders() {
		s.mu.Lock()
		for _, b := range s.queue {
			n += b.waiting
		}
		for _, b := range s.inFlight {
			n += b.waiting
		}
		s.mu.Unlock()
	}
	return n
}

// Sending reports whether a request with a batch is in flight.
func Sending(c *Client) (sending bool) {
	for _, s := range c.dir.allSenders() {
		s.mu.Lock()
		for _, b := range s.inFlight {
			sending = sending || b.attempt != nil
		}
		s.mu.Unlock()
	}
	return sending
}

// IdleStreams returns how many open streams are waiting for a batch. No batch may be in flight.
func IdleStreams(c *Client) (n int) {
	for _, node := range c.dir.all() {
		for range len(node.streams.idle) {
			if s := <-node.streams.idle; s.usable() {
				node.streams.idle <- s
				n++
			}
		}
	}
	return n
}

// KeysInMemory returns how many keys have a lease or a local bucket.
func KeysInMemory(c *Client) int { return c.memory.Len() }

func (d *directory) allSenders() []*sender {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.senders))
}
