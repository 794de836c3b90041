package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/access"
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/activity"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
)

// testNode is a node without Raft. It has the real limiter and state machines, one per shard. Cluster
// time only changes if a test changes it.
type testNode struct {
	t        testing.TB
	service  *Service
	server   *httptest.Server
	registry *prometheus.Registry

	mu      sync.Mutex
	stamp   uint64
	index   map[uint32]uint64
	shards  map[uint32]*fsm.Buckets
	leader  limiter.Leader // of shard 1 and the catalog; shard 2 is always local
	fail    error          // if not nil, all batches fail with it
	stuck   bool           // batches get no reply
	catalog *catalogfsm.Machine
	entries uint64 // in the catalog's log
	checks  []api.ReadinessCheck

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

// newTestNode returns a node with testPolicies, which have the revisions 1, 2 and 3.
func newTestNode(t testing.TB, change ...func(*Config)) *testNode {
	node := &testNode{
		t: t, stamp: 93_200_000_000, index: map[uint32]uint64{}, shards: map[uint32]*fsm.Buckets{},
		leader: limiter.Leader{ID: "n1", HTTP: "http://n1", Local: true, Known: true}, catalog: catalogfsm.New(),
		registry: prometheus.NewRegistry(),
		checks:   []api.ReadinessCheck{{Name: "catalog", OK: true}, {Name: "shards", OK: true}},
	}
	node.addPolicies(testPolicies)
	for s := range uint32(2) {
		node.shards[s+1] = fsm.NewBuckets(s + 1)
		node.index[s+1] = 1
		if _, err := node.shards[s+1].Apply(1, fsm.EncodeOwn(1, 1, api.EvenSlotMap(2).Ranges)); err != nil {
			t.Fatal(err)
		}
	}
	logger := slog.New(slog.DiscardHandler)
	l := limiter.New(limiter.Config{Catalog: node, Shards: node, Replicas: node, AllowInline: true, Logger: logger})
	t.Cleanup(l.Close)
	c := Config{
		Limiter: l, Node: node, Members: fakeMembers{node}, Snapshots: fakeSnapshots{},
		Now:     func() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) },
		Cluster: func() api.Cluster { return api.Cluster{ClusterID: "c", NodeID: "n1", SlotMap: api.EvenSlotMap(2)} },
		Ready:   func() []api.ReadinessCheck { node.mu.Lock(); defer node.mu.Unlock(); return node.checks },
		Top: func(_ context.Context, by string, n int, local bool) api.Top {
			top := activity.MergeTop(by, n, map[string]activity.TopPart{"n1": l.Top(by)})
			if !local {
				top.Missing = append(top.Missing, "n2")
			}
			return top
		},
		Version: api.Version{Version: "v0.0.1", GoVersion: "go1"},
		Logger:  logger, Registerer: node.registry, Metrics: node.registry, AllowInline: true,
	}
	for _, f := range change {
		f(&c)
	}
	node.service = New(c)
	node.server = httptest.NewServer(node.service)
	t.Cleanup(node.server.Close)
	return node
}

func (node *testNode) Policy(name string) (*policy.Set, bool) {
	return node.catalog.View().Policy(name)
}

func (node *testNode) Route(slot uint16) uint32 { return uint32(slot)/(api.Slots/2) + 1 }
func (node *testNode) SlotMapVersion() uint64   { return 1 }
func (node *testNode) Removed() bool            { return false }

func (node *testNode) Catalog() *catalogfsm.View {
	node.mu.Lock()
	defer node.mu.Unlock()
	return cmp.Or(node.staleView, node.catalog.View())
}

func (node *testNode) CatalogCurrent() bool {
	node.mu.Lock()
	defer node.mu.Unlock()
	return node.staleView == nil
}
func (node *testNode) AuthEnabled() bool    { return node.Catalog().Auth }
func (node *testNode) RemovalStarted() bool { return false }
func (node *testNode) CatalogTime() uint64  { now, _ := node.catalog.Last(); return now }

func (node *testNode) Leader(shard uint32) limiter.Leader {
	node.mu.Lock()
	defer node.mu.Unlock()
	if shard == 1 {
		return node.leader
	}
	return limiter.Leader{ID: "n1", Local: true, Known: true}
}

func (node *testNode) Submit(shard uint32, p *limiter.Proposal) {
	node.mu.Lock()
	defer node.mu.Unlock()
	switch {
	case node.stuck || !p.Claim():
		return
	case node.fail != nil:
		p.Done(nil, node.fail)
		return
	}
	var e fsm.EntryWriter
	e.Add(p.Batch(), p.Sets())
	node.index[shard]++
	a, err := node.shards[shard].Apply(node.index[shard], e.Seal(node.stamp))
	if err != nil {
		node.t.Error(err) // in a real cluster, this entry would stop all replicas
		p.Done(nil, err)
		return
	}
	p.Done(a.Replies[0], nil)
}

func (node *testNode) Forward(context.Context, string, uint32, []byte) ([]byte, error) {
	return nil, api.NewProblem(api.NoLeader, "there are no peers here")
}

func (node *testNode) StalePeek(shard uint32, op api.Op, set *policy.Set) ([]byte, time.Duration, error) {
	return node.shards[shard].StalePeek(op, set), 1500 * time.Microsecond, nil
}

// addPolicies adds the policies in a YAML stream.
func (node *testNode) addPolicies(documents string) {
	node.t.Helper()
	docs, errs := policy.ParseAll([]byte(documents))
	if errs != nil {
		node.t.Fatal(errs)
	}
	for _, d := range docs {
		if _, err := node.ChangeCatalog(node.t.Context(), catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: d.Policy}}, false); err != nil {
			node.t.Fatal(err)
		}
	}
}

// set changes fields while the node serves requests.
func (node *testNode) set(f func()) {
	node.mu.Lock()
	defer node.mu.Unlock()
	f()
}

// ChangeCatalog implements [Node].
func (node *testNode) ChangeCatalog(_ context.Context, c catalogfsm.Command, noForward bool) (catalogfsm.Result, error) {
	if err := node.checkLeader(noForward); err != nil {
		return catalogfsm.Result{}, err
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	if node.changeErr != nil {
		return catalogfsm.Result{}, node.changeErr
	}
	entry, err := catalogfsm.Encode(node.stamp, c)
	if err != nil {
		return catalogfsm.Result{}, api.NewProblem(api.InvalidRequest, "%v", err)
	}
	node.entries++
	res, err := node.catalog.Apply(node.entries, entry)
	switch {
	case err != nil:
		node.t.Error(err)
		return catalogfsm.Result{}, err
	case res.Err != nil:
		return *res, res.Err
	}
	return *res, nil
}

// checkLeader returns a problem if another node leads the catalog and the caller forbids forwarding.
func (node *testNode) checkLeader(noForward bool) error {
	node.mu.Lock()
	defer node.mu.Unlock()
	if node.leader.Local || !noForward {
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

// newAuthNode returns a node with a root token, so auth is on. It has the policies team/api and
// other/api.
func newAuthNode(t testing.TB, change ...func(*Config)) *testNode {
	hash := access.Hash("rls_root")
	node := newTestNode(t, append(change, func(c *Config) { c.RootToken = &hash })...)
	node.setAuth(true)
	node.addPolicies(teamPolicies)
	return node
}

// createToken creates a token and returns its header.
func (node *testNode) createToken(name string, role api.Role, namespaces ...string) string {
	node.t.Helper()
	secret := access.NewSecret()
	hash := access.Hash(secret)
	if _, err := node.ChangeCatalog(node.t.Context(), catalogfsm.Command{PutToken: &catalogfsm.PutToken{
		Token: catalogfsm.Token{Hash: hash[:], Token: api.Token{Name: name, Role: role, Namespaces: namespaces}},
		TTL:   api.Duration(time.Hour),
	}}, false); err != nil {
		node.t.Fatal(err)
	}
	return "Authorization: Bearer " + secret
}

func (node *testNode) setAuth(enabled bool) {
	node.t.Helper()
	if _, err := node.ChangeCatalog(node.t.Context(), catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: enabled}}, false); err != nil {
		node.t.Fatal(err)
	}
}
