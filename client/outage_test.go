package client_test

import (
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/memnode"
)

// A shard rejects every take with the same code. Whether the take passes anyway must not depend on who applies
// the outage fallback.
func TestClientNodeAndMiddlewareAgreeOnOutages(t *testing.T) {
	outages := []api.Code{
		api.NoLeader, api.Overloaded, api.Draining, api.DiskFull, api.OutcomeUnknown, api.Internal,
		api.NotLeader, api.CrossShard, api.SessionStale,
	}
	for _, info := range api.Codes {
		t.Run(string(info.Code), func(t *testing.T) {
			problem, outage := api.NewProblem(info.Code, "refused"), slices.Contains(outages, info.Code)
			for _, rule := range []string{"closed", "open", "local"} {
				want := ""
				if outage && rule != "closed" {
					want = rule
				}
				withStore(t, rules, func(t *testing.T, store *rltest.Store) {
					d, _ := refusedClient(t, store, rule, problem).Take(t.Context(), rule, "k", 1)
					testutil.Equal(t, rule+": source in the client", d.Source, want)
					testutil.Equal(t, rule+": source in a node", sourceInNode(t, rule, problem), want)
				})
			}
			withStore(t, rules, func(t *testing.T, store *rltest.Store) {
				passed := false
				limit := rlhttp.New(refusedClient(t, store, "closed", problem), "closed",
					rlhttp.FailOpen(), rlhttp.OnError(func(*http.Request, error) {}))
				limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { passed = true })).
					ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
				testutil.Equal(t, "passed with FailOpen", passed, outage || info.Code == api.UnknownPolicy)
			})
		})
	}
}

func TestFailOpenDoesNotHideAWrongCA(t *testing.T) {
	node := httptest.NewUnstartedServer(nil)
	node.Config.ErrorLog = log.New(io.Discard, "", 0)
	node.StartTLS()
	defer node.Close()
	limit := rlhttp.New(newClient(t, []string{node.URL}), "api",
		rlhttp.FailOpen(), rlhttp.OnError(func(*http.Request, error) {}))
	w := httptest.NewRecorder()
	limit(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	testutil.Equal(t, "status", w.Code, http.StatusServiceUnavailable)
}

// refusedClient returns a client that has learned a policy, and whose further batches fail with problem.
func refusedClient(t *testing.T, store *rltest.Store, policy string, problem *api.Problem) *client.Client {
	var refuse atomic.Bool
	c := newClient(t, []string{"n0"}, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
		if refuse.Load() && r.URL.Path == "/v1/take/batch" {
			return respond(problem)
		}
		return store.RoundTrip(r)
	})))
	mustTake(t, c, policy, "k")
	refuse.Store(true)
	return c
}

// refusingNode is a node with one policy. Its log fails all batches with problem.
type refusingNode struct {
	*memnode.Node
	set     *policy.Set
	problem *api.Problem
}

func (n refusingNode) LimitSet(string) (*policy.Set, bool) { return n.set, true }

func (n refusingNode) Submit(_ uint32, p *limiter.Proposal) {
	if p.Claim() {
		p.Done(nil, n.problem)
	}
}

// sourceInNode returns who decides a take in a [refusingNode], or "" if the take fails.
func sourceInNode(t *testing.T, rule string, problem *api.Problem) string {
	doc, errs := policydoc.Parse([]byte("{limits: [{rate: 10, per: 1s}], on_unavailable: "+rule+"}"), rule)
	if errs != nil {
		t.Fatal(errs)
	}
	inner, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	node := refusingNode{inner, policy.Resolve(&doc), problem}
	l := limiter.New(limiter.Config{Catalog: node, Shards: node, Logger: slog.New(slog.DiscardHandler)})
	defer l.Close()

	var b wire.Batch
	b.Add(wire.Op{Kind: wire.Take, PolicyIndex: b.AddPolicy(rule), Key: "k", Cost: 1})
	encoded, err := l.Do(t.Context(), identity.Admin{}, &b, limiter.Options{})
	if err != nil {
		return ""
	}
	reply, err := wire.DecodeReply(encoded)
	testutil.Must(t, err)
	return reply.Sets[0].SourceName()
}

func TestAnEarlierRejectionDoesNotHideAnOutage(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client(client.WithTimeout(time.Second), client.WithUnavailable(client.Open))
		f.next(rejection(api.PayloadTooLarge, 0))
		wantError(t, "the rejected take", takeWithin(time.Hour, c, "k"), client.ErrInvalidRequest)
		f.always(silence)
		for range 3 { // the first one opens the breaker
			wantAllowed(t, c, "k")
		}
	})
}
