package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/events"
)

// testNode is a [memnode.Node] with two shards and faults, behind the real limiter and a Handler. Cluster time
// only changes if a test changes it.
type testNode struct {
	memory *fairshare.Budget // for requests in flight
	*memnode.Node
	t       testing.TB
	format  uint8 // at the start
	handler *Handler
	server  *Server
	addr    string       // of server
	elapsed atomic.Int64 // nanoseconds; see advance

	mu        sync.Mutex
	leader    limiter.Leader                          // of shard 1 and the catalog; shard 2 is always local
	fail      error                                   // if not nil, all batches fail with it
	intercept func(shard uint32, p *limiter.Proposal) // if not nil, it gets all batches
	checks    []api.ReadinessCheck
	staleView *catalogfsm.View // if not nil, this node's copy of the catalog, which is out of date
	changeErr error            // if not nil, changes of the catalog fail with it
}

const testPolicies = `
name: api
limits: [{name: burst, rate: 100, per: 1s, burst: 200}]
---
name: two
limits: [{name: second, rate: 10, per: 1s}, {name: 'day', rate: 1000, per: 24h, burst: 50}]
---
name: slow
limits: [{name: hourly, rate: 2, per: 1h}]
`

// withMemory sets the memory for requests in flight.
func withMemory(bytes int) func(*Config) {
	return func(c *Config) {
		node := c.Catalog.(*testNode)
		node.memory = fairshare.NewBudget(bytes)
		c.Limiter = limiter.New(limiter.Config{Catalog: node, Shards: node, Logger: c.Logger, Memory: node.memory})
		node.t.Cleanup(c.Limiter.Close)
	}
}

// newTestNode returns a node with testPolicies, which have the revisions 2, 3 and 4.
func newTestNode(t testing.TB, change ...func(*Config)) *testNode {
	return newNodeInFormat(t, header.Newest, change...)
}

// newNodeInFormat is like newTestNode, for a cluster that uses a format.
func newNodeInFormat(t testing.TB, format uint8, change ...func(*Config)) *testNode {
	node := &testNode{
		t:      t,
		format: format,
		leader: limiter.Leader{MemberID: "n1", HTTP: "http://n1", Local: true, Known: true},
		checks: []api.ReadinessCheck{{Name: "catalog", OK: true}, {Name: "shards", OK: true}},
	}
	node.reset()
	logger, registry := slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	recorder := activity.NewRecorder(activity.Config{LimitSet: node.LimitSet, IsNewNode: true})
	node.memory = fairshare.NewBudget(fairshare.TotalBytes)
	l := limiter.New(limiter.Config{
		Catalog: node, Shards: node, AllowInline: true, Logger: logger, Recorder: recorder, Memory: node.memory,
	})
	t.Cleanup(l.Close)
	c := Config{
		Usage:   usage.NewReporter(node, l.CollectSpent),
		Limiter: l, Catalog: node, Guard: guard.New(node, new(access.Hash("rls_root"))),
		Members: fakeMembers{node}, Backups: fakeBackups{}, Archive: fakeBackups{},
		Now:      func() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) },
		Cluster:  func() api.Cluster { return api.Cluster{ClusterID: "c", NodeID: "n1", SlotMap: api.EvenSlotMap(2)} },
		Ready:    func() []api.ReadinessCheck { node.mu.Lock(); defer node.mu.Unlock(); return node.checks },
		Activity: &activity.Cluster{NodeID: "n1", Recorder: recorder, QueryPeers: n2IsDown},
		Events:   events.NewFeed(),
		Version:  api.Version{Version: "v0.0.1", GoVersion: "go1"},
		Logger:   logger, Registerer: registry, Metrics: registry,
	}
	for _, f := range change {
		f(&c)
	}
	node.handler = New(c)
	node.server = NewServer(node.handler, logger)
	node.server.Calls = node.handler
	node.addr = listen(t, node.server)
	return node
}

func n2IsDown(context.Context, any) (map[string]json.RawMessage, []string) {
	return nil, []string{"n2"}
}

// reset gives the node new state machines, which hold only testPolicies.
func (node *testNode) reset() {
	var err error
	now := func() time.Time { return time.Unix(0, node.elapsed.Load()) }
	node.Node, err = memnode.New(memnode.Config{Shards: 2, Now: now, Format: node.format})
	testutil.Must(node.t, err)
	node.addPolicies(testPolicies)
}

func (node *testNode) advance(d time.Duration) { node.elapsed.Add(int64(d)) }

func (node *testNode) CatalogView() *catalogfsm.View {
	node.mu.Lock()
	defer node.mu.Unlock()
	return cmp.Or(node.staleView, node.Node.CatalogView())
}

func (node *testNode) CatalogCurrent() bool {
	node.mu.Lock()
	defer node.mu.Unlock()
	return node.staleView == nil
}

func (node *testNode) FreshCatalog() (*catalogfsm.View, error) {
	if !node.CatalogCurrent() {
		return nil, api.NewProblem(api.NoLeader, "the catalog is stale")
	}
	return node.CatalogView(), nil
}

func (node *testNode) AuthEnabled() bool { return node.CatalogView().AuthEnabled }

func (node *testNode) Leader(shard uint32) limiter.Leader {
	node.mu.Lock()
	defer node.mu.Unlock()
	if shard == 1 {
		return node.leader
	}
	return limiter.Leader{MemberID: "n1", Local: true, Known: true}
}

func (node *testNode) Submit(shard uint32, p *limiter.Proposal) {
	node.mu.Lock()
	intercept, fail := node.intercept, node.fail
	node.mu.Unlock()
	switch {
	case intercept != nil:
		intercept(shard, p)
	case fail == nil:
		node.Node.Submit(shard, p)
	case p.Claim():
		p.Done(nil, fail)
	}
}

// onSubmit makes f replace the shards.
func (node *testNode) onSubmit(f func(shard uint32, p *limiter.Proposal)) {
	node.set(func() { node.intercept = f })
}

// replyWith returns a shard that always sends the same reply.
func replyWith(reply []byte) func(uint32, *limiter.Proposal) {
	return func(_ uint32, p *limiter.Proposal) {
		if p.Claim() {
			p.Done(reply, nil)
		}
	}
}

// addPolicies adds the policies in a YAML stream.
func (node *testNode) addPolicies(documents string) {
	node.t.Helper()
	docs, errs := policydoc.ParseAll([]byte(documents))
	if errs != nil {
		node.t.Fatal(errs)
	}
	for _, d := range docs {
		node.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: d.Policy}})
	}
}

// set changes fields while the node serves requests.
func (node *testNode) set(f func()) {
	node.mu.Lock()
	defer node.mu.Unlock()
	f()
}

// loseLeadership makes n2 the leader of shard 1 and the catalog.
func (node *testNode) loseLeadership() {
	node.set(func() { node.leader = limiter.Leader{MemberID: "n2", HTTP: "http://n2", Known: true} })
}

// ChangeCatalog implements [Node].
func (node *testNode) ChangeCatalog(_ context.Context, c catalogfsm.Command) (catalogfsm.Result, error) {
	node.mu.Lock()
	defer node.mu.Unlock()
	if node.changeErr != nil {
		return catalogfsm.Result{}, node.changeErr
	}
	return node.Change(c)
}

func (node *testNode) mustChange(c catalogfsm.Command) {
	node.t.Helper()
	_, err := node.Change(c)
	testutil.Must(node.t, err)
}

func (node *testNode) CheckLeader(uint32) error {
	node.mu.Lock()
	defer node.mu.Unlock()
	if node.leader.Local {
		return nil
	}
	p := api.NewProblem(api.NotLeader, "shard 0 is led by another node")
	p.Leader, p.Shard, p.SlotMapVersion = node.leader.HTTP, new(uint32), 1
	return p
}

const teamPolicies = `
name: team/api
limits: [{rate: 100, per: 1s}]
---
name: other/api
limits: [{rate: 100, per: 1s}]
`

const rootAuth = "Authorization: Bearer rls_root"

// newAuthNode returns a node with auth on, and with teamPolicies.
func newAuthNode(t testing.TB, change ...func(*Config)) *testNode {
	node := newTestNode(t, change...)
	node.setAuth(true)
	node.addPolicies(teamPolicies)
	return node
}

// createToken creates a token and returns its header.
func (node *testNode) createToken(name string, role api.Role, namespaces ...string) string {
	node.t.Helper()
	secret := access.NewSecret()
	hash := access.Hash(secret)
	node.mustChange(catalogfsm.Command{PutToken: &catalogfsm.PutToken{
		Token: catalogfsm.Token{Hash: hash[:], Token: api.Token{Name: name, Role: role, Namespaces: namespaces}},
		TTL:   api.Duration(time.Hour),
	}})
	return "Authorization: Bearer " + secret
}

func (node *testNode) setAuth(enabled bool) {
	node.t.Helper()
	node.mustChange(catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: enabled}})
}

// listen runs a server until the test ends, and returns its address.
func listen(t testing.TB, server *Server) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	go server.Serve(l)
	t.Cleanup(server.Close)
	return l.Addr().String()
}
