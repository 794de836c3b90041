//go:build check

package sdk

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// These servers run sync for each request, with the store's time of day. Their two clients stand for two servers.
const (
	nodeSyncServer = `import { createServer } from "node:http";
import { Client } from "rlstore";
import Stripe from "stripe";
const [storeUrl, stripeUrl, port] = process.argv.slice(2);
const clients = [0, 1].map(() => new Client({ endpoints: [storeUrl], timeoutMs: 60_000 }));
const client = clients[0];
const stripe = new Stripe("sk_test_mock", {
  protocol: "http", host: "127.0.0.1", port: new URL(stripeUrl).port, telemetry: false,
});
%s
createServer(async ({ url }, response) => {
  const { server, customer, tag, now } = Object.fromEntries(new URLSearchParams(url.slice(1)));
  Date.now = () => now * 1000;
  response.end(await sync({ ...billing, client: clients[server] }, customer, tag).then(() => "done", String));
}).listen(port, "127.0.0.1");
`
	pythonSyncServer = `import sys, time, types, urllib.parse
import rlstore, stripe, sync
stripe.enable_telemetry = False
store_url, stripe_url = sys.argv.pop(1), sys.argv.pop(1)
stripe_client = stripe.StripeClient("sk_test_mock", base_addresses={"api": stripe_url})
plans = {"price_starter": "starter", "price_pro": "pro", "price_support": "free"}
clients = [rlstore.Client(store_url, timeout=60) for _ in range(2)]
def application(environ, start):
    query = dict(urllib.parse.parse_qsl(environ["QUERY_STRING"]))
    sync.time = types.SimpleNamespace(time=lambda: float(query["now"]), gmtime=time.gmtime)
    billing = sync.Billing(clients[int(query["server"])], stripe_client, ["per-customer", "per-key"], plans)
    start("200 OK", [])
    try:
        sync.sync(billing, query.get("customer"), query.get("tag"))
    except Exception as error:
        return [repr(error).encode()]
    return [b"done"]
` + listenInWSGI
)

// forEachHandler runs a subtest for each of the example's handlers, with the guide's policies and Stripe's own client.
func forEachHandler(t *testing.T, test func(t *testing.T, r *syncRig)) {
	testutil.DependOn(t, exampleDir)
	page := &guide{t: t, page: testutil.ReadFile(t, "../docs/sell-an-api.md")}
	t.Run("Node.js", func(t *testing.T) {
		needNodePackage(t)
		g := &guide{t: t, dir: nodeHandlerDir(t)}
		server := g.write("server.mjs", fmt.Sprintf(nodeSyncServer, page.blocks("js", "import { sync }")))
		test(t, startSyncRig(g, page.blocks("yaml", "# saas.yaml"), "node", server))
	})
	t.Run("Python", func(t *testing.T) {
		python := needPython(t, "h11", "stripe")
		g := &guide{t: t, dir: t.TempDir()}
		link(t, g.dir, "rlstore", "python/src/rlstore")
		g.write("sync.py", testutil.ReadFile(t, exampleDir+"sync.py"))
		test(t, startSyncRig(g, page.blocks("yaml", "# saas.yaml"), python, g.write("server.py", pythonSyncServer)))
	})
}

// nodeHandlerDir returns a new directory with sync.mts and the modules that it needs.
func nodeHandlerDir(t *testing.T) string {
	g := &guide{t: t, dir: t.TempDir()}
	g.write("sync.mts", testutil.ReadFile(t, exampleDir+"sync.mts"))
	testutil.Must(t, os.Mkdir(filepath.Join(g.dir, "node_modules"), 0o700))
	link(t, g.dir, "node_modules/rlstore", "node")
	link(t, g.dir, "node_modules/stripe", "node/node_modules/stripe")
	link(t, g.dir, "node_modules/@types", "node/node_modules/@types")
	return g.dir
}

func link(t *testing.T, dir, name, target string) {
	target, err := filepath.Abs(target)
	testutil.Must(t, err)
	testutil.Must(t, os.Symlink(target, filepath.Join(dir, name)))
}

// syncPolicies are the guide's policies with plans. The first has the monthly quota.
var syncPolicies = []string{"per-customer", "per-key"}

// syncRig has a store with a test clock, a mock of Stripe, and a process that runs sync.
type syncRig struct {
	store  *rltest.Store
	client *client.Client
	stripe stripeMock
	url    string

	deniedPermits atomic.Int64
}

func startSyncRig(g *guide, yaml string, command ...string) *syncRig {
	r := &syncRig{store: rltest.New(g.t, yaml)}
	r.client = r.store.Client()
	store, stripe := httptest.NewServer(http.HandlerFunc(r.serveStore)), httptest.NewServer(&r.stripe)
	g.t.Cleanup(store.Close)
	g.t.Cleanup(stripe.Close)
	r.url = g.serve(append(command, store.URL, stripe.URL)...)
	return r
}

func (r *syncRig) serveStore(w http.ResponseWriter, req *http.Request) {
	response := httptest.NewRecorder()
	r.store.ServeHTTP(response, req)
	if req.URL.Path == "/v1/permits" && bytes.Contains(response.Body.Bytes(), []byte(`"allowed":false`)) {
		r.deniedPermits.Add(1)
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	w.Write(response.Body.Bytes())
}

// subscriber is a customer who has signed up.
type subscriber struct {
	*syncRig
	t        *testing.T
	tag      string
	stripeID string
}

func (r *syncRig) signUp(t *testing.T, tag string) *subscriber {
	for _, policy := range syncPolicies {
		testutil.Must(t, r.client.SetTagPlan(t.Context(), policy, tag, "free", 0))
	}
	c := &subscriber{r, t, tag, "cus_" + tag}
	r.stripe.publish(stripeAccount{customer: c.stripeID})
	return c
}

// startSync runs sync on one of two servers. The channel gets "done" or an error message.
func (c *subscriber) startSync(server int) <-chan string {
	query := url.Values{
		"server": {fmt.Sprint(server)}, "tag": {c.tag}, "now": {fmt.Sprint(c.store.Now().Unix())},
	}
	if c.stripeID != "" {
		query.Set("customer", c.stripeID)
	}
	outcome := make(chan string, 1)
	go func() {
		// Node.js may close an idle connection at any moment.
		caller := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		response, err := caller.Get(c.url + "?" + query.Encode())
		if err != nil {
			outcome <- err.Error()
			return
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body) // a partial body isn't "done"
		outcome <- string(body)
	}()
	return outcome
}

func (c *subscriber) mustEnd(outcome <-chan string) {
	c.t.Helper()
	testutil.Equal(c.t, "the outcome of sync", <-outcome, "done")
}

func (c *subscriber) explain(policy string) api.Explanation {
	x, err := c.client.Explain(c.t.Context(), policy, "{"+c.tag+"}", 1)
	testutil.Must(c.t, err)
	return x
}

// customerState is what a policy has for the customer.
type customerState struct {
	api.Explanation
	revision uint64
	plans    []string // the plan, and the one that follows
	until    string   // when that follows
	extras   []string // trials, contracts and boosts
}

func (s customerState) isSuspended() bool { return !s.Passes && s.Source == api.SourceOverride }

// schedule returns a text such as "pro" or "pro, then free at 2026-02-01T00:00:00Z".
func (s customerState) schedule() string {
	if s.until == "" {
		return s.plans[0]
	}
	return strings.Join(s.plans, ", then ") + " at " + s.until
}

func (c *subscriber) states() (list []customerState) {
	for _, policy := range syncPolicies {
		doc, err := c.client.Policy(c.t.Context(), policy)
		testutil.Must(c.t, err)
		s := customerState{Explanation: c.explain(policy), revision: doc.Revision}
		for layer := s.Override; layer != nil; layer = layer.Then {
			switch layer.Kind {
			case api.KindPlan:
				s.plans = append(s.plans, layer.Plan)
				s.until = cmp.Or(s.until, layer.Until)
			case api.KindTrial, api.KindContract, api.KindBoost:
				s.extras = append(s.extras, fmt.Sprint(layer.Kind, layer.Plan, layer.Limits, layer.ExpiresInMS))
			}
		}
		list = append(list, s)
	}
	return list
}
