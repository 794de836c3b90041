package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
)

const (
	// refreshTimeout is how long a refresh waits for one node before it asks the next.
	refreshTimeout = time.Second
	// unhealthyTime is how long the client prefers other nodes after a node did not answer.
	unhealthyTime = time.Second
)

// endpoint is a node.
type endpoint struct {
	base  *url.URL // without a trailing slash
	batch *url.URL // for binary batches; shared by requests, never changed

	tokenErr error // why the token must not be sent there, or nil. Other nodes forward takes to it

	unhealthyUntil atomic.Int64 // by Client.now
}

// String returns the base URL without a password.
func (e *endpoint) String() string { return e.base.Redacted() }

func (e *endpoint) healthy(now int64) bool {
	return e.tokenErr == nil && e.unhealthyUntil.Load() <= now
}

// parseEndpoint parses a base URL. Without a scheme, it is http.
func parseEndpoint(s string) (*endpoint, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(strings.TrimSuffix(s, "/"))
	switch {
	case err != nil:
		return nil, newError(ErrInvalidRequest, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101: %w", s, errors.Unwrap(err)), nil)
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "":
		return nil, newError(ErrInvalidRequest, fmt.Errorf("endpoint %q is not a base URL such as http://127.0.0.1:8101", s), nil)
	}
	batch := u.JoinPath("/v1/take/batch")
	if !strings.HasPrefix(batch.Path, "/") { // JoinPath returns a relative path if u has none
		batch.Path = "/" + batch.Path
	}
	return &endpoint{base: u, batch: batch}, nil
}

// target is where to send a batch.
//
// Usually the node must not forward it. If the node is not the leader, it says at once who is, or
// that there is none. A node that forwards may instead wait for a leader until the client gives
// up, and then the client would not know whether the batch was applied. So forward is only set if
// the client can't reach the leader itself.
type target struct {
	node    *endpoint
	forward bool
}

// routes says where each key belongs. It is never changed, only replaced.
type routes struct {
	memory  *memory
	version uint64 // of the slot map
	bySlot  *[api.Slots]*sender
	leaders map[uint32]leader // by shard
	silent  []string          // base URLs of nodes that don't answer the node that sent this
}

type leader struct {
	node *endpoint // nil if unknown
	term uint64    // newest known term of the shard
}

// sender returns the sender of an item's shard.
func (r *routes) sender(it *item) *sender { return r.bySlot[r.memory.slot(it)] }

// directory knows the nodes, the slot map and the leaders.
type directory struct {
	c       *Client
	routes  atomic.Pointer[routes] // nil until a node has answered
	first   atomic.Uint32          // selects the node to try first, to spread the load
	breaker lease.Breaker          // used while routes is nil
	secure  bool                   // use https for all nodes that others name; never changes

	mu         sync.Mutex
	closed     bool
	seeds      []*endpoint // as given to New
	nodes      []*endpoint // the seeds and the members of the cluster; replaced, never changed
	lastErr    error       // of the last refresh
	senders    map[uint32]*sender
	refreshing *refresh // nil if none is running
}

// refresh is a request for the state of the cluster. Everyone who needs it waits for the same one.
type refresh struct {
	done chan struct{}
	err  error // valid after done
}

func newDirectory(c *Client, seeds []string) (*directory, error) {
	d := &directory{c: c, senders: map[uint32]*sender{}}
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

// learn is like node, for an address that another node has named. It may begin with http although
// the node speaks TLS: that is how a running cluster moves to TLS.
// d.mu is held.
func (d *directory) learn(address string) (*endpoint, error) {
	if rest, plain := strings.CutPrefix(address, "http://"); plain && d.secure {
		address = "https://" + rest
	}
	return d.node(address)
}

// all returns all nodes, the healthy ones first. Each call starts with another node.
func (d *directory) all() []*endpoint {
	d.mu.Lock()
	nodes := d.nodes
	d.mu.Unlock()
	first, now := int(d.first.Add(1)%uint32(len(nodes))), d.c.now()
	healthy, unhealthy := make([]*endpoint, 0, len(nodes)), []*endpoint(nil)
	for i := range nodes {
		switch e := nodes[(first+i)%len(nodes)]; {
		case e.healthy(now):
			healthy = append(healthy, e)
		case e.tokenErr == nil:
			unhealthy = append(unhealthy, e)
		}
	}
	return append(healthy, unhealthy...)
}

// target returns where to send a batch of a shard now.
func (d *directory) target(shard uint32) target {
	var leader *endpoint
	if r := d.routes.Load(); r != nil {
		leader = r.leaders[shard].node
	}
	if leader != nil && leader.healthy(d.c.now()) {
		return target{node: leader}
	}
	return target{node: d.all()[0], forward: leader != nil}
}

// markUnhealthy makes the client prefer other nodes for a while.
func (d *directory) markUnhealthy(e *endpoint, why error) {
	d.c.logger.Warn("rlstore: a node does not respond", "node", e.String(), "error", why)
	e.unhealthyUntil.Store(d.c.now() + int64(unhealthyTime))
}

// setLeader records the leader that a node has named. It returns false if the address is invalid.
func (d *directory) setLeader(shard uint32, address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.learn(address)
	if err != nil {
		return false
	}
	e.unhealthyUntil.Store(0) // another node says that it works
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

// sawVersion starts a refresh if a node has a newer slot map.
func (d *directory) sawVersion(version uint64) {
	if d.routes.Load().version < version {
		d.startRefresh()
	}
}

// refresh gets the state of the cluster from a node.
func (d *directory) refresh(ctx context.Context) error {
	r := d.startRefresh()
	if r == nil {
		return errClientClosed
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startRefresh returns the running refresh, or starts one. It returns nil if the client is closed.
func (d *directory) startRefresh() *refresh {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refreshing != nil || d.closed {
		return d.refreshing
	}
	r := &refresh{done: make(chan struct{})}
	d.refreshing = r
	d.c.running.Go(func() {
		r.err = d.askNodes(d.c.ctx)
		if r.err == nil || errors.Is(r.err, ErrUnauthorized) { // either way, a node has answered
			d.breaker.Success()
		} else if d.breaker.IsOpen() {
			d.breaker.Failure(d.c.now())
		}
		d.mu.Lock()
		d.refreshing, d.lastErr = nil, r.err
		d.mu.Unlock()
		close(r.done)
	})
	return r
}

// askNodes asks one node after the other for the state of the cluster, until one answers.
func (d *directory) askNodes(ctx context.Context) error {
	var last error
	var noResponse *noResponseError
	var silent []string
	for _, e := range d.all() {
		var cluster api.Cluster
		attempt, cancel := context.WithTimeout(ctx, refreshTimeout)
		err := (&exchange{method: http.MethodGet, path: "/v1/cluster", answer: &cluster}).send(attempt, d.c, e)
		cancel()
		if err == nil {
			err = d.update(&cluster, e.String())
		}
		if err == nil || errors.Is(err, ErrUnauthorized) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.As(err, &noResponse) {
			silent = append(silent, e.String())
		}
		var answer *api.Problem // says more than a connection error
		if answered := errors.As(last, &answer) && answer.Retryable; last == nil || !isPermanent(err) && !answered {
			last = err // a permanent error concerns only this node
		}
	}
	if errors.As(last, &noResponse) {
		noResponse.nodes = silent
	}
	return last
}

// update applies the state of the cluster as one node sees it. It ignores older slot maps and
// terms, because that node may lag behind.
func (d *directory) update(cluster *api.Cluster, from string) error {
	if cluster.NodeID == "" {
		return newError(ErrInvalidRequest, &notANodeError{from, errors.New("the response has no node id")}, nil)
	}
	if cluster.SlotMap.Version == 0 {
		return api.NewProblem(api.NoLeader, "%s is not in a cluster yet; 'rlstore status' says why", cluster.NodeID)
	}
	table, err := cluster.SlotMap.Table()
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	nodes, reachable := slices.Clone(d.seeds), map[string]*endpoint{}
	r := &routes{memory: d.c.memory, leaders: map[uint32]leader{}}
	for _, n := range cluster.Nodes {
		e, err := d.learn(n.HTTP)
		if err != nil {
			continue
		}
		if !slices.Contains(nodes, e) {
			nodes = append(nodes, e)
		}
		if n.Reachable || n.ID == cluster.NodeID {
			reachable[n.ID] = e
		} else {
			r.silent = append(r.silent, e.String())
		}
	}
	d.nodes = nodes

	if old := d.routes.Load(); old != nil {
		r.version, r.bySlot, r.leaders = old.version, old.bySlot, maps.Clone(old.leaders)
	}
	if r.bySlot == nil || cluster.SlotMap.Version > r.version {
		r.version, r.bySlot = cluster.SlotMap.Version, new([api.Slots]*sender)
		for slot, shard := range table {
			if d.senders[shard] == nil {
				d.senders[shard] = newSender(d.c, shard)
			}
			r.bySlot[slot] = d.senders[shard]
		}
	}
	for _, s := range cluster.Shards {
		old := r.leaders[s.ID]
		if s.Term < old.term {
			continue
		}
		l := leader{term: s.Term}
		if s.Leader != nil {
			l.node = reachable[*s.Leader]
		}
		if l.node != old.node {
			d.c.logger.LogAttrs(context.Background(), slog.LevelDebug, "rlstore: a shard has another leader",
				slog.Uint64("shard", uint64(s.ID)), slog.Uint64("term", s.Term), slog.Bool("known", l.node != nil))
		}
		r.leaders[s.ID] = l
	}
	d.routes.Store(r)
	return nil
}

// ready returns the routes. It waits until a node has answered.
func (d *directory) ready(ctx context.Context) (*routes, error) {
	if r := d.routes.Load(); r != nil {
		return r, nil
	}
	if err := d.admit(ctx); err != nil {
		return nil, err
	}
	start := d.c.now()
	ctx, cancel := d.c.withTimeout(ctx)
	defer cancel()
	var wait backoff
	var last error
	for {
		err := d.refresh(ctx)
		if r := d.routes.Load(); r != nil {
			return r, nil
		}
		if errors.Is(err, ErrClosed) || d.c.closed.Load() {
			return nil, errClientClosed
		}
		if isPermanent(err) { // at all nodes
			return nil, err
		}
		if ctx.Err() == nil {
			last = err
			if sleep(ctx, wait.next(0)) == nil {
				continue
			}
		}
		if now := d.c.now(); !d.c.closed.Load() && now-start >= int64(min(breakerAfter, d.c.timeout/2)) {
			d.breaker.Failure(now)
		}
		return nil, newError(ErrUnavailable, withoutKind(last), d.c.stopReason(ctx))
	}
}

// newError is like the function fail, and adds which nodes don't answer.
func (d *directory) newError(kind, why, cause error) error {
	d.mu.Lock()
	lastErr := d.lastErr
	d.mu.Unlock()
	r := d.routes.Load()
	if noResponse := new(noResponseError); errors.As(why, &noResponse) {
		switch {
		case errors.As(lastErr, &noResponse):
			return newError(kind, noResponse, cause) // it names all nodes
		case lastErr == nil: // other nodes respond
			why = fmt.Errorf("the leader at %s does not respond, and no other node has taken over yet", noResponse.nodes[0])
		}
	}
	f := newError(kind, why, cause)
	if r != nil {
		f.silent = r.silent
	}
	return f
}

// withoutKind removes the kind from an error, for example [ErrOutcomeUnknown] if a request that
// changes nothing got no answer.
func withoutKind(err error) error {
	var f *failure
	if !errors.As(err, &f) {
		return err
	}
	if f.problem != nil {
		return f.problem
	}
	return f.cause
}

// allSenders returns the senders of all shards.
func (d *directory) allSenders() []*sender {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.senders))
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
	d.closed = true
	d.mu.Unlock()
	return d.allSenders()
}
