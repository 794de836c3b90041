// Package rltest is an in-memory rlstore, for tests of applications that use the client.
//
//	store := rltest.New(t, `
//	name: api
//	limits: [{rate: 10, per: 1s}]
//	`)
//	c := store.Client() // a *client.Client like any other
//	…
//	store.Advance(time.Second) // ten tokens come back
//
// Requests go through the code of the real client, HTTP API and state machines, so tests get the
// same responses, errors and headers as in production. There is one node with three shards, but no
// network, log or disk. There are no events: [client.Client.Events] fails. For warnings, see
// [Store.Warnings] and [Store.DeliverWebhooks].
//
// The store's clock is frozen until the test calls [Store.Advance], unless the store was opened with
// [Running]. The store opens no port and starts no goroutines.
package rltest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/events"
)

// Store is an in-memory rlstore. It is safe for concurrent use.
type Store struct {
	node    *memnode.Node
	clock   *clock
	limiter *limiter.Limiter
	handler http.Handler

	warnings warningLog

	mu      sync.Mutex
	outage  Outage
	clients []*client.Client
}

// Option configures a store.
type Option func(*clock)

// At sets the time of day at which the store starts. It matters for calendar windows. The default is
// 2026-01-01 00:00 UTC.
func At(t time.Time) Option { return func(c *clock) { c.start = t } }

// Running makes the store's time follow [time.Now]. [Store.Advance] still adds to it. In a bubble of
// [testing/synctest] this is the bubble's time, so waits such as those of package rlrate end at once.
func Running() Option { return func(c *clock) { c.runningSince = time.Now() } }

// New returns a store with policies, which are YAML documents as for rlstore policy apply, and with the
// overrides and bans that they list. The store is closed automatically when the test ends.
func New(t testing.TB, policies string, opts ...Option) *Store {
	t.Helper()
	s, err := Open(policies, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// Open is like [New], for use outside of tests, for example in examples. The caller must close the
// store.
func Open(policies string, opts ...Option) (*Store, error) {
	s := &Store{clock: &clock{start: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}}
	for _, o := range opts {
		o(s.clock)
	}
	n, err := memnode.New(memnode.Config{ClusterID: "rltest", Shards: 3, Now: s.Now, OnWarning: s.recordWarning})
	if err != nil {
		return nil, err
	}
	s.node = n
	recorder := activity.NewRecorder(activity.Config{LimitSet: n.LimitSet, Elapsed: s.clock.Now, IsNewNode: true})
	s.limiter = limiter.New(limiter.Config{
		Catalog: n, Shards: n, AllowInline: true, Clock: s.clock, Recorder: recorder,
		TimeOfDay: func() int64 { return s.Now().UnixNano() },
	})
	s.handler = httpapi.New(httpapi.Config{
		Limiter: s.limiter, Catalog: n, Now: s.Now, Members: unsupported{}, Backups: unsupported{}, Cluster: n.Cluster,
		Guard:    guard.New(n, nil),
		Ready:    func() []api.ReadinessCheck { return nil },
		Activity: &activity.Cluster{NodeID: memnode.ID, Recorder: recorder},
		Usage:    usage.NewReporter(n, s.limiter.CollectSpent),
		Events:   events.NewFeed(), Metrics: prometheus.NewRegistry(),

		ClockAdvice: "; set it with rltest.At(time.Now()), or count from Store.Now",
	})
	if policies == "" {
		return s, nil
	}
	docs, errs := policydoc.ParseAll([]byte(policies))
	if errs != nil {
		return nil, policydoc.Problem(errs)
	}
	for _, d := range docs {
		if d.Policy.ZoneRules, err = policydoc.ZoneRules(d.Policy.TimeZone, s.Now()); err != nil {
			return nil, err
		}
		put := catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: d.Policy}}
		if _, err := n.Change(put); err != nil {
			return nil, fmt.Errorf("policy %s: %w", d.Policy.Name, err)
		}
		if err := s.putOverrides(&d); err != nil {
			s.Close()
			return nil, fmt.Errorf("policy %s: %w", d.Policy.Name, err)
		}
	}
	return s, nil
}

// putOverrides stores the overrides that a policy's document lists.
func (s *Store) putOverrides(d *policydoc.Doc) error {
	if len(d.Overrides) == 0 {
		return nil
	}
	c := s.Client()
	defer c.Close()
	for _, edit := range policydoc.SplitEdit(d.Overrides, nil) {
		// The file describes a cluster, which may have had its overrides since before they were refused.
		if _, err := c.EditOverrides(context.Background(), d.Policy.Name, edit, client.Force()); err != nil {
			return err
		}
	}
	return nil
}

// Now returns the store's time of day.
func (s *Store) Now() time.Time { return s.clock.start.Add(s.clock.Now()) }

// Advance moves the store's time forward by d: buckets refill, windows start, reservations, permits,
// trials and bans expire. Leases and soft buckets use the same time. They may need a moment after Advance to
// report to the store, for example to return a lease. It panics if d is negative.
func (s *Store) Advance(d time.Duration) {
	if d < 0 {
		panic("rltest: time can't go backward")
	}
	for { // it stops where an override ends, because the key's limits change there
		step := d
		if expires, now := s.node.CatalogView().NextExpiry(), s.node.CatalogTime(); expires > now {
			step = time.Duration(min(uint64(d), expires-now))
		}
		s.clock.advanced.Add(int64(step))
		s.node.Tick()
		s.clock.fireDue()
		if d -= step; d == 0 {
			return
		}
	}
}

// Token creates an access token. After the first one, the store rejects requests without a
// sufficient token, as after rlstore auth enable. Pass the token to [Store.Client] with
// [client.WithToken]. Without namespaces, it is valid for all policies. Token panics if the role or a
// namespace is invalid.
func (s *Store) Token(role api.Role, namespaces ...string) string {
	secret := access.NewSecret()
	hash := access.Hash(secret)
	for _, cmd := range []catalogfsm.Command{
		{PutToken: &catalogfsm.PutToken{Token: catalogfsm.Token{Hash: hash[:], Token: api.Token{
			Name: "rltest-" + secret[len(secret)-8:], Role: role, Namespaces: namespaces,
			CreatedAt: s.Now().Format(time.RFC3339),
		}}}},
		{SetAuth: &catalogfsm.SetAuth{Enabled: true}},
	} {
		if _, err := s.node.Change(cmd); err != nil {
			panic(err)
		}
	}
	return secret
}

// Client returns a client of the store. [Store.Close] closes it. It panics if an option is invalid. That
// includes [client.WithTLS], because the store replaces the HTTP transport.
func (s *Store) Client(opts ...client.Option) *client.Client {
	opts = append(opts,
		client.WithHTTPClient(&http.Client{Transport: s}), client.WithClock(s.clock), client.WithPlainToken())
	c, err := client.New([]string{s.node.URL()}, opts...)
	if err != nil {
		panic(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients = append(s.clients, c)
	return c
}

// Close closes the store and its clients.
func (s *Store) Close() {
	s.mu.Lock()
	clients := s.clients
	s.clients = nil
	s.mu.Unlock()
	for _, c := range clients {
		c.Close() // always returns nil
	}
	s.limiter.Close()
}

// Outage is a simulated cluster failure for testing error handling. See [Store.SetOutage].
type Outage int

const (
	// Healthy means no fault.
	Healthy Outage = iota
	// NoLeader rejects every request. Calls fail with [client.ErrUnavailable] after their timeout.
	NoLeader
	// NoAnswer applies every request, but loses the response. Calls fail with
	// [client.ErrOutcomeUnknown] after their timeout. If the outage ends sooner, they get the response,
	// and nothing is charged twice. A client doesn't send takes before it has connected, or to a shard that has just
	// timed out, so those takes fail with [client.ErrUnavailable].
	NoAnswer
)

// SetOutage starts or ends an outage. Calls retry until their timeout, so use a short one.
func (s *Store) SetOutage(o Outage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o != s.outage {
		for _, c := range s.clients { // they would need a moment to notice, and a test shouldn't have to sleep
			adapter.RemoteOf(c).ForgetOutage()
		}
	}
	s.outage = o
}

var errLost = errors.New("rltest: the response was lost")

// RoundTrip implements [http.RoundTripper], so a store can be the transport of any HTTP client.
func (s *Store) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	outage := s.outage
	s.mu.Unlock()
	var handler http.Handler = s
	if outage == NoLeader {
		handler = http.HandlerFunc(respondNoLeader)
	}
	resp, err := roundTrip(handler, r)
	if err == nil && outage == NoAnswer {
		return nil, errLost
	}
	return resp, err
}

// ServeHTTP serves the HTTP API, for example in an [httptest.Server]. It ignores outages.
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.node.Tick()
	s.handler.ServeHTTP(w, r)
}

func respondNoLeader(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", api.MediaProblem)
	w.WriteHeader(http.StatusServiceUnavailable)
	json.NewEncoder(w).Encode(api.NewProblem(api.NoLeader, "rltest is simulating an outage"))
}

// roundTrip passes a request to a handler and returns the response.
func roundTrip(handler http.Handler, r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	// A transport must not change its request. If the caller is a handler, its server's address is not the store's.
	in := r.Clone(context.WithValue(r.Context(), http.LocalAddrContextKey, nil))
	if in.Body == nil {
		in.Body = http.NoBody
	}
	handler.ServeHTTP(w, in)
	resp := w.Result()
	resp.Request, resp.ContentLength = r, int64(w.Body.Len())
	header := http.Header{} // in canonical form, as from the network
	for name, values := range resp.Header {
		for _, v := range values {
			header.Add(name, v)
		}
	}
	resp.Header = header
	return resp, nil
}

// unsupported stubs out membership changes and snapshots, which this store does not support.
type unsupported struct{}

var (
	errSingleNode  = api.NewProblem(api.Conflict, "rltest has only one node")
	errNoSnapshots = api.NewProblem(api.Conflict, "rltest has no snapshots")
)

func (unsupported) Transfer(context.Context, uint32, string) (string, error) {
	return memnode.ID, nil
}
func (unsupported) AddMember(context.Context, string, string, string) error { return errSingleNode }
func (unsupported) RemoveMember(context.Context, string) error              { return errSingleNode }
func (unsupported) FinalizeUpgrade(context.Context) error                   { return errSingleNode }
func (unsupported) ReplaceMember(context.Context, string) error             { return errSingleNode }
func (unsupported) Drain(context.Context) error                             { return errSingleNode }
func (unsupported) Save(context.Context, io.Writer, bool) error             { return errNoSnapshots }
func (unsupported) Restore(context.Context, io.Reader, *catalogfsm.Credential,
	catalogfsm.FinishRestore) (api.Snapshot, error) {
	return api.Snapshot{}, errNoSnapshots
}
