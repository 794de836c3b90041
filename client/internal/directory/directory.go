// Package directory holds the client's view of the cluster: its nodes, the shard of each key, the leader of each shard,
// and the cached policies. It implements [batcher.Cluster] by sending each batch to the right node and updating this
// view from the response, so that most batches reach their leader without a lookup.
//
// See package [transport] for a table of the mechanisms that track node and shard health.
package directory

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/wire"
)

// Config configures a directory. All fields but the last are required.
type Config struct {
	Transport *transport.Transport
	Tasks     *background.Group
	Logger    *slog.Logger
	Timeout   time.Duration        // see client.WithTimeout
	Now       func() time.Duration // measures outages
	Freezes   *breaker.Freezes

	OnlyEndpoints bool // see client.WithOnlyEndpoints
}

// Directory is what a client knows about its cluster. It is safe for concurrent use.
type Directory struct {
	// Breaker is for the time before a node has responded. After that, each shard has its own.
	Breaker  *breaker.Breaker
	Policies PolicyCache

	cfg      Config
	seeds    []*transport.Node      // as given to New
	useTLS   bool                   // use https for all advertised addresses
	routes   atomic.Pointer[routes] // nil until a node has answered; replaced with mu held
	nextNode atomic.Uint32          // selects the node to try first, to spread the load
	fetches  sync.Map               // policy name to policyFetch

	firstSeed   int                       // see endpointFor
	lastRefresh atomic.Pointer[time.Time] // set before routes; see watchCluster
	lastSurvey  atomic.Pointer[time.Time] // see surveyIfDue
	nextStandby atomic.Pointer[time.Time] // see prepareFailover

	mu         sync.Mutex
	seedIDs    []string          // with OnlyEndpoints: the node that last answered at each seed
	nodes      []*transport.Node // the seeds and the members of the cluster; replaced, never changed
	lastErr    error             // of the last refresh
	tlsErr     error             // one node's, from the last refresh in which most nodes failed TLS
	refreshing *refresh          // nil if none is running
}

// New returns a directory that knows the nodes with the given base URLs. It does not use the network.
func New(cfg Config, seeds []string) (*Directory, error) {
	if len(seeds) == 0 {
		return nil, errors.New("no endpoints")
	}
	d := &Directory{cfg: cfg, Policies: PolicyCache{byName: map[string]*wire.LimitSet{}}}
	d.Breaker = d.newBreaker("the cluster", cfg.Logger, d.probe)
	for _, s := range seeds {
		n, err := d.findOrAddNode(s)
		if err != nil {
			return nil, err
		}
		if n.TokenErr != nil {
			return nil, n.TokenErr
		}
		n.IsEndpoint = true
		d.useTLS = d.useTLS || n.UsesTLS()
	}
	d.seeds, d.seedIDs, d.firstSeed = d.nodes, make([]string, len(d.nodes)), rand.IntN(len(d.nodes))
	d.seeds[0].IsOnly = cfg.OnlyEndpoints && len(d.seeds) == 1
	d.nextNode.Store(rand.Uint32()) // so that not all processes start with the same node
	return d, nil
}

// NewBreaker returns the circuit breaker for a shard.
func (d *Directory) NewBreaker(shard uint32, probe func() error) *breaker.Breaker {
	return d.newBreaker("a shard", d.cfg.Logger.With("shard", shard), probe)
}

// newBreaker returns a circuit breaker whose log messages are about subject.
func (d *Directory) newBreaker(subject string, logger *slog.Logger, probe func() error) *breaker.Breaker {
	return breaker.New(d.cfg.Tasks, breaker.Config{
		Delay:       min(time.Second, d.cfg.Timeout/2),
		CancelDelay: d.cfg.Timeout,
		Now:         d.cfg.Now,
		Freezes:     d.cfg.Freezes,
		Probe:       probe,
		OnOpen: func(cause error) {
			logger.Warn("rlstore: "+subject+" is not responding; its calls fail immediately until it is back",
				"error", cause)
		},
		OnClose: func() {
			d.fetches.Clear()
			logger.Info("rlstore: " + subject + " is responding again")
		},
	})
}

// findOrAddNode returns the node with this base URL. d.mu is held, or d is not shared yet.
func (d *Directory) findOrAddNode(address string) (*transport.Node, error) {
	n, err := d.cfg.Transport.NewNode(address)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(d.nodes, n.SameAs); i >= 0 {
		return d.nodes[i], nil
	}
	d.nodes = append(slices.Clip(d.nodes), n)
	return n, nil
}

// Member returns the node with an address that the cluster advertises.
func (d *Directory) Member(address string) (*transport.Node, error) {
	if d.cfg.OnlyEndpoints {
		return nil, errNotAnEndpoint
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.member(address)
}

// member is like Member, with d.mu held. While a running cluster moves to TLS, an address may say http although
// the node already speaks TLS.
func (d *Directory) member(address string) (*transport.Node, error) {
	if rest, plain := strings.CutPrefix(address, "http://"); plain && d.useTLS {
		address = "https://" + rest
	}
	return d.findOrAddNode(address)
}

// Nodes returns all nodes that may get requests, the healthy ones first. Each call starts with a different node.
func (d *Directory) Nodes() []*transport.Node {
	d.mu.Lock()
	nodes := d.nodes
	d.mu.Unlock()
	first := int(d.nextNode.Add(1) % uint32(len(nodes)))
	healthy, unhealthy := make([]*transport.Node, 0, len(nodes)), []*transport.Node(nil)
	for i := range nodes {
		switch n := nodes[(first+i)%len(nodes)]; {
		case n.Healthy():
			healthy = append(healthy, n)
		case n.TokenErr == nil:
			unhealthy = append(unhealthy, n)
		}
	}
	return append(healthy, unhealthy...)
}
