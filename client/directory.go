package client

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/breaker"
)

// target is where to send a batch.
//
// Usually the node must not forward it. If the node is not the leader, it says at once who is, or
// that there is none. A node that forwards may instead wait for a leader until the client gives
// up, and then the client would not know whether the batch was applied. So forward is only set if
// the client can't reach the leader itself.
type target struct {
	node    *endpoint
	forward bool
	guess   bool // the shard has no known leader
}

// directory knows the nodes, the slot map and the leaders.
type directory struct {
	c       *Client
	routes  atomic.Pointer[routes] // nil until a node has answered
	first   atomic.Uint32          // selects the node to try first, to spread the load
	breaker *breaker.Breaker       // used while routes is nil
	secure  bool                   // use https for all advertised addresses; never changes

	mu         sync.Mutex
	closed     bool
	seeds      []*endpoint // as given to New
	nodes      []*endpoint // the seeds and the members of the cluster; replaced, never changed
	lastErr    error       // of the last refresh
	senders    map[uint32]*sender
	refreshing *refresh // nil if none is running
}

func newDirectory(c *Client, seeds []string) (*directory, error) {
	d := &directory{c: c, senders: map[uint32]*sender{}}
	d.breaker = c.newBreaker("the cluster", c.logger, d.probe)
	if len(seeds) == 0 {
		return nil, newError(ErrInvalidRequest, errors.New("no endpoints"), nil)
	}
	for _, s := range seeds {
		e, err := d.node(s)
		if err != nil {
			return nil, err
		}
		if e.tokenErr != nil {
			return nil, newError(ErrInvalidRequest, e.tokenErr, nil)
		}
		d.secure = d.secure || e.base.Scheme == "https"
	}
	d.seeds = d.nodes
	d.first.Store(rand.Uint32()) // so that not all processes start with the same node
	return d, nil
}

// node returns the endpoint with a base URL, and adds it if it is new. d.mu is held, or d is not
// shared yet.
func (d *directory) node(address string) (*endpoint, error) {
	e, err := parseEndpoint(address)
	if err != nil {
		return nil, err
	}
	for _, known := range d.nodes {
		if known.base.String() == e.base.String() {
			return known, nil
		}
	}
	e.tokenErr = d.c.checkToken(e.base)
	d.nodes = append(slices.Clip(d.nodes), e)
	return e, nil
}

// advertisedNode is like node, for an address that the cluster advertises. While a running cluster moves to TLS, such
// an address may say http although the node already speaks TLS. d.mu is held.
func (d *directory) advertisedNode(address string) (*endpoint, error) {
	if rest, plain := strings.CutPrefix(address, "http://"); plain && d.secure {
		address = "https://" + rest
	}
	return d.node(address)
}

// all returns all nodes, the healthy ones first. Each call starts with a different node.
func (d *directory) all() []*endpoint {
	d.mu.Lock()
	nodes := d.nodes
	d.mu.Unlock()
	first := int(d.first.Add(1) % uint32(len(nodes)))
	healthy, unhealthy := make([]*endpoint, 0, len(nodes)), []*endpoint(nil)
	for i := range nodes {
		switch e := nodes[(first+i)%len(nodes)]; {
		case e.healthy():
			healthy = append(healthy, e)
		case e.tokenErr == nil:
			unhealthy = append(unhealthy, e)
		}
	}
	return append(healthy, unhealthy...)
}

// target returns where to send a shard's next batch.
func (d *directory) target(shard uint32) target {
	var leader *endpoint
	if r := d.routes.Load(); r != nil {
		leader = r.leaders[shard].node
	}
	if leader != nil && leader.healthy() {
		return target{node: leader}
	}
	return target{node: d.all()[0], forward: leader != nil, guess: leader == nil}
}

// markUnhealthy makes the client prefer other nodes for a while.
func (d *directory) markUnhealthy(e *endpoint, why error) {
	if e.healthy() {
		d.c.logger.Warn("rlstore: a node is not responding", "node", e.String(), "error", why)
	}
	e.failedAt.Store(new(time.Now()))
}

// setLeader records the leader that a node has named. It returns false if the address is invalid.
func (d *directory) setLeader(shard uint32, address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.advertisedNode(address)
	if err != nil {
		return false
	}
	e.failedAt.Store(nil) // another node says that it works
	d.replaceLeader(shard, e)
	return true
}

// clearLeader records that a shard has no leader.
func (d *directory) clearLeader(shard uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.replaceLeader(shard, nil)
}

// replaceLeader sets the leader of a shard, or none. d.mu is held, and the routes are known.
func (d *directory) replaceLeader(shard uint32, node *endpoint) {
	r := *d.routes.Load()
	r.leaders = maps.Clone(r.leaders)
	r.leaders[shard] = leader{node: node, term: r.leaders[shard].term}
	d.routes.Store(&r)
}

// outageError is like newError, but also names the nodes that don't respond.
func (d *directory) outageError(kind, lastErr, stopErr error) error {
	refreshErr := d.refreshError()
	if noResponse := new(noResponseError); errors.As(lastErr, &noResponse) {
		switch {
		case errors.As(refreshErr, &noResponse):
			return newError(kind, noResponse, stopErr) // it names all nodes
		case refreshErr == nil: // other nodes respond
			lastErr = fmt.Errorf("the leader at %s is not responding, and no other node has taken over yet", noResponse.nodes[0])
		}
	}
	e := newError(kind, lastErr, stopErr)
	if r := d.routes.Load(); r != nil {
		e.unreachable = r.unreachable
	}
	return e
}

// spawn runs f in a goroutine that [Client.Close] waits for. It returns false if the client is closed.
func (d *directory) spawn(f func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		d.c.running.Go(f)
	}
	return !d.closed
}

// close prevents new senders, and returns the existing ones.
func (d *directory) close() []*sender {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	return slices.Collect(maps.Values(d.senders))
}
