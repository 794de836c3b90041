package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/policy"
)

// world is a node without Raft. It has the real limiter and state machines, one per shard. Cluster
// time only changes if a test changes it.
type world struct {
	t        testing.TB
	service  *service
	server   *httptest.Server
	registry *prometheus.Registry

	mu      sync.Mutex
	stamp   uint64
	index   map[uint32]uint64
	shards  map[uint32]*fsm.Buckets
	leader  limiter.Leader // of shard 1 and the catalog; shard 2 is always local
	fail    error          // if not nil, all batches fail with it
	hold    bool           // batches get no reply
	catalog *catalogfsm.Machine
	entries uint64 // in the catalog's log
	checks  []Check

	old       *catalogfsm.View // if not nil, this node's copy of the catalog, which is out of date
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

// newWorld returns a node with testPolicies, which have the revisions 1, 2 and 3.
func newWorld(t testing.TB, change ...func(*Config)) *world {
	w := &world{
		t: t, stamp: 93_200_000_000, index: map[uint32]uint64{}, shards: map[uint32]*fsm.Buckets{},
		leader: limiter.Leader{ID: "n1", HTTP: "http://n1", Local: true, Known: true}, catalog: catalogfsm.New(),
		registry: prometheus.NewRegistry(),
		checks:   []Check{{Name: "catalog", OK: true}, {Name: "shards", OK: true}},
	}
	w.more(testPolicies)
	for s := range uint32(2) {
		w.shards[s+1] = fsm.NewBuckets(s + 1)
		w.index[s+1] = 1
		if _, err := w.shards[s+1].Apply(1, fsm.EncodeOwn(1, 1, api.EvenSlotMap(2).Ranges)); err != nil {
			t.Fatal(err)
		}
	}
	logger := slog.New(slog.NewTextHandler(io.Discard, nil))
	l := limiter.New(limiter.Config{Catalog: w, Log: w, Replicas: w, AllowInline: true, Logger: logger})
	c := Config{
		Limiter: l, Node: w, Members: worldMembers{w}, Snapshots: worldSnapshots{},
		Now:     func() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) },
		Cluster: func() api.Cluster { return api.Cluster{ClusterID: "c", NodeID: "n1", SlotMap: api.EvenSlotMap(2)} },
		Ready:   func() []Check { w.mu.Lock(); defer w.mu.Unlock(); return w.checks },
		Top: func(_ context.Context, by string, n int, local bool) api.Top {
			top := limiter.MergeTop(by, n, map[string]limiter.TopPart{"n1": l.Top(by)})
			if !local {
				top.Missing = append(top.Missing, "n2")
			}
			return top
		},
		Version: api.Version{Version: "v0.0.1", GoVersion: "go1"},
		Logger:  logger, Registerer: w.registry, Metrics: w.registry, AllowInline: true,
	}
	for _, f := range change {
		f(&c)
	}
	w.service = newService(c)
	w.server = httptest.NewServer(w.service)
	t.Cleanup(w.server.Close)
	return w
}

func (w *world) Policy(name string) (*policy.Set, bool) {
	return w.catalog.View().Policy(name)
}

func (w *world) Route(slot uint16) uint32 { return uint32(slot)/(api.Slots/2) + 1 }
func (w *world) SlotMapVersion() uint64   { return 1 }
func (w *world) Current() bool            { return true }
func (w *world) Removed() bool            { return false }

func (w *world) Catalog() *catalogfsm.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.old, w.catalog.View())
}

func (w *world) CatalogCurrent() bool { w.mu.Lock(); defer w.mu.Unlock(); return w.old == nil }
func (w *world) AuthEnabled() bool    { return w.Catalog().Auth }
func (w *world) RemovalStarted() bool { return false }
func (w *world) CatalogTime() uint64  { now, _ := w.catalog.Last(); return now }

func (w *world) Leader(shard uint32) limiter.Leader {
	w.mu.Lock()
	defer w.mu.Unlock()
	if shard == 1 {
		return w.leader
	}
	return limiter.Leader{ID: "n1", Local: true, Known: true}
}

func (w *world) Submit(shard uint32, p *limiter.Proposal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.hold:
		return
	case w.fail != nil:
		p.Done(nil, w.fail)
		return
	case !p.Claim():
		return
	}
	var e fsm.EntryWriter
	e.Add(p.Batch(), p.Sets())
	w.index[shard]++
	a, err := w.shards[shard].Apply(w.index[shard], e.Seal(w.stamp))
	if err != nil {
		w.t.Error(err) // in a real cluster, this entry would stop all replicas
		p.Done(nil, err)
		return
	}
	p.Done(a.Replies[0], nil)
}

func (w *world) Forward(context.Context, string, uint32, []byte) ([]byte, error) {
	return nil, api.NewProblem(api.NoLeader, "there are no peers here")
}

func (w *world) StalePeek(shard uint32, op api.Op, set *policy.Set) ([]byte, time.Duration, error) {
	return w.shards[shard].StalePeek(op, set), 1500 * time.Microsecond, nil
}

// more adds policies.
func (w *world) more(documents string) {
	w.t.Helper()
	docs, errs := policy.ParseAll([]byte(documents))
	if errs != nil {
		w.t.Fatal(errs)
	}
	for _, d := range docs {
		if _, err := w.ChangeCatalog(w.t.Context(), catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: d.Policy}}, false); err != nil {
			w.t.Fatal(err)
		}
	}
}

// set changes fields while the node serves requests.
func (w *world) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// ChangeCatalog implements [Node].
func (w *world) ChangeCatalog(_ context.Context, c catalogfsm.Command, noForward bool) (catalogfsm.Result, error) {
	if err := w.elsewhere(noForward); err != nil {
		return catalogfsm.Result{}, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.changeErr != nil {
		return catalogfsm.Result{}, w.changeErr
	}
	entry, err := catalogfsm.Encode(w.stamp, c)
	if err != nil {
		return catalogfsm.Result{}, api.NewProblem(api.InvalidRequest, "%v", err)
	}
	w.entries++
	res, err := w.catalog.Apply(w.entries, entry)
	switch {
	case err != nil:
		w.t.Error(err)
		return catalogfsm.Result{}, err
	case res.Err != nil:
		return *res, res.Err
	}
	return *res, nil
}

// elsewhere returns a problem if another node leads the catalog and the caller forbids forwarding.
func (w *world) elsewhere(noForward bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.leader.Local || !noForward {
		return nil
	}
	p := api.NewProblem(api.NotLeader, "shard 0 is led by another node")
	p.Leader, p.Shard, p.SlotMapVersion = w.leader.HTTP, new(uint32), 1
	return p
}

// response is a response with its whole body.
type response struct {
	*http.Response
	body string
}

// do sends a request. Headers look like "Name: value".
func (w *world) do(method, path, body string, headers ...string) response {
	w.t.Helper()
	req, err := http.NewRequest(method, w.server.URL+path, strings.NewReader(body))
	if err != nil {
		w.t.Fatal(err)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	resp, err := w.server.Client().Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return response{resp, string(b)}
}

// post sends JSON.
func (w *world) post(path, body string, headers ...string) response {
	w.t.Helper()
	return w.do("POST", path, body, append(headers, "Content-Type: application/json")...)
}

// same compares JSON. It ignores indentation and line breaks in want.
func same(t *testing.T, got, want string) {
	t.Helper()
	var squeezed strings.Builder
	for line := range strings.Lines(want) {
		squeezed.WriteString(strings.TrimSpace(line))
	}
	if strings.TrimSpace(got) != squeezed.String() {
		t.Errorf("got\n%s\nwant\n%s", got, squeezed.String())
	}
}

func wantProblem(t *testing.T, r response, code api.Code, says string) *api.Problem {
	t.Helper()
	var p api.Problem
	if err := json.Unmarshal([]byte(r.body), &p); err != nil {
		t.Fatalf("%s: %q: %v", r.Status, r.body, err)
	}
	info := code.Info()
	switch {
	case p.Code != code || r.StatusCode != info.Status || p.Status != info.Status:
		t.Errorf("%s: %s; want %s", r.Status, r.body, code)
	case r.Header.Get("Content-Type") != api.MediaProblem:
		t.Errorf("content type %s", r.Header.Get("Content-Type"))
	case p.Type != "urn:rlstore:problem:"+string(code) || p.Title != info.Title || p.Outcome != info.Outcome:
		t.Errorf("incomplete: %s", r.body)
	case p.RequestID == "" || p.RequestID != r.Header.Get("X-Request-Id"):
		t.Errorf("the request id is %q in the body and %q in the header", p.RequestID, r.Header.Get("X-Request-Id"))
	case r.Request != nil && p.Instance != r.Request.URL.EscapedPath():
		t.Errorf("the instance is %q", p.Instance)
	case !strings.Contains(p.Detail, says):
		t.Errorf("the detail %q does not say %q", p.Detail, says)
	case (r.StatusCode == 503 || code == api.TooManyRequests) != (r.Header.Get("Retry-After") != ""):
		t.Errorf("%s with Retry-After %q", r.Status, r.Header.Get("Retry-After"))
	}
	return &p
}

// keyOf returns a key that belongs to a shard.
func keyOf(shard uint32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); uint32(api.Slot(key))/(api.Slots/2)+1 == shard {
			return key
		}
	}
}
