package frontends

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/events"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/envoy"
	"github.com/rlstore/rlstore/server/redis"
)

// This file starts a cluster and the front ends. cases_test.go has the cases that run through them.

// A call is what a caller asks for.
type call struct {
	route   string // "take", "atomic", "reservations", "permits", "peek" or "refund"
	cost    int64
	id      string
	budgets []api.Budget // its own comes first
}

// An answer is what all front ends can say about a call.
type answer struct {
	verdict string // "allowed", "denied" or "failed"; for a peek or a refund, the tokens left
	source  string // "" if the front end doesn't say
}

var failed = answer{verdict: "failed"}

func verdictOf(allowed bool) string {
	if allowed {
		return "allowed"
	}
	return "denied"
}

// A way sends calls to a cluster.
type way struct {
	name      string
	start     func(*testing.T, *cluster) func(call) answer
	onlyTakes bool // its protocol has only takes, without also
}

var frontends = []way{
	{name: "node", start: func(t *testing.T, c *cluster) func(call) answer { return viaJSON(t, c.url) }},
	{name: "Go client", start: viaClient},
	{name: "edge", start: func(t *testing.T, c *cluster) func(call) answer {
		return viaJSON(t, "http://"+startEdge(t, c).HTTPAddr)
	}},
	{name: "Envoy on a node", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaEnvoy(t, c.limiter.Adapter(), false)
	}},
	{name: "remote Envoy", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaEnvoy(t, adapter.StoreOf(c.client(t)), false)
	}},
	{name: "Redis on a node", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaRedis(t, startRedis(t, c))
	}},
	{name: "Redis on an edge", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaRedis(t, startEdge(t, c).RedisAddr)
	}},
}

var waysWithAlso = slices.DeleteFunc(slices.Clone(frontends), func(w way) bool { return w.onlyTakes })

// peekingWays peek before each take, and send the take only if the peek has an answer.
var peekingWays = []way{
	{name: "Envoy on a node", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaEnvoy(t, c.limiter.Adapter(), true)
	}},
	{name: "remote Envoy", onlyTakes: true, start: func(t *testing.T, c *cluster) func(call) answer {
		return viaEnvoy(t, adapter.StoreOf(c.client(t)), true)
	}},
}

var quiet = slog.New(slog.DiscardHandler)

// cluster is one node with one shard.
type cluster struct {
	*memnode.Node
	limiter *limiter.Limiter
	url     string

	leaderless atomic.Bool // the node responds, but its shard doesn't
	cutOff     atomic.Bool // clients can't reach the node
}

func (c *cluster) Leader(shard uint32) limiter.Leader {
	if c.leaderless.Load() {
		return limiter.Leader{LeaderlessFor: time.Hour}
	}
	return c.Node.Leader(shard)
}

func startCluster(t *testing.T) *cluster {
	node, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	c := &cluster{Node: node}
	c.limiter = limiter.New(limiter.Config{Catalog: c, Shards: c, Logger: quiet})
	t.Cleanup(c.limiter.Close)
	server := httptest.NewServer(httpapi.New(httpapi.Config{
		Limiter: c.limiter, Catalog: node, Cluster: node.Cluster, Guard: guard.New(node, nil), Now: time.Now,
		Usage:  usage.NewReporter(node, c.limiter.CollectSpent),
		Events: events.NewFeed(), Metrics: prometheus.NewRegistry(), Logger: quiet,
	}))
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

// RoundTrip is the network between a client and the node.
func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if c.cutOff.Load() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = c.url[len("http://"):], "" // the node advertises an address that doesn't exist
	r.Header.Del("Upgrade")                         // a stream would outlive cutOff
	return http.DefaultTransport.RoundTrip(r)
}

// client returns a new client. Its timeout is long for a busy machine, and only the first call of an outage waits for it.
func (c *cluster) client(t *testing.T) *client.Client {
	cl, err := client.New([]string{c.url}, client.WithHTTPClient(&http.Client{Transport: c}), client.WithTimeout(2*time.Second))
	testutil.Must(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

// serve runs a server until the test ends, and waits until it listens on addr.
func serve(t *testing.T, addr string, run func(context.Context) error) {
	ended := make(chan error)
	go func() { ended <- run(t.Context()) }()
	t.Cleanup(func() { testutil.Must(t, <-ended) })
	testutil.EventuallyOK(t, "the server listens", func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func startEdge(t *testing.T, c *cluster) edge.Config {
	cfg := edge.Config{HTTPAddr: process.FreeAddr(), RedisAddr: process.FreeAddr(), Logger: quiet}
	home := c.client(t)
	serve(t, cfg.RedisAddr, func(ctx context.Context) error { return edge.Run(ctx, cfg, home) }) // it opens last
	return cfg
}

func startRedis(t *testing.T, c *cluster) (addr string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	server := &redis.Server{
		Listener: listener, Guard: guard.New(c.Node, nil), Store: c.limiter.Adapter(), Logger: quiet,
		Rejections: redis.NewRejections(),
	}
	serve(t, listener.Addr().String(), func(ctx context.Context) error { server.Serve(ctx); return nil })
	return listener.Addr().String()
}

// post sends JSON, decodes the response into result if it can, and returns its status.
func post(t *testing.T, url string, body, result any) int {
	encoded, err := json.Marshal(body)
	testutil.Must(t, err)
	resp, err := http.Post(url, api.MediaJSON, bytes.NewReader(encoded))
	testutil.Must(t, err)
	defer resp.Body.Close()
	_ = json.NewDecoder(resp.Body).Decode(result) // the status says whether there is a result
	return resp.StatusCode
}

func viaJSON(t *testing.T, url string) func(call) answer {
	return func(c call) answer {
		body := map[string]any{"policy": c.budgets[0].Policy, "key": c.budgets[0].Key, "also": c.budgets[1:]}
		if c.route != "peek" && c.route != "permits" {
			body["cost"] = c.cost
		}
		if c.id != "" {
			body["request_id"] = c.id
		}
		if c.route == "atomic" {
			var batch api.BatchResponse
			status := post(t, url+"/v1/take/batch", map[string]any{"atomic": true, "requests": []any{body}}, &batch)
			if status != http.StatusOK || batch.Results[0].Error != nil {
				return failed
			}
			return answer{verdictOf(batch.Results[0].Allowed), batch.Results[0].Source}
		}
		var d api.Decision
		switch {
		case post(t, url+"/v1/"+c.route, body, &d) != http.StatusOK:
			return failed
		case c.route == "peek", c.route == "refund":
			return answer{strconv.FormatInt(d.Remaining, 10), d.Source}
		}
		return answer{verdictOf(d.Allowed), d.Source}
	}
}

func viaClient(t *testing.T, cluster *cluster) func(call) answer {
	cl, ctx := cluster.client(t), t.Context()
	decided := func(d client.Decision, err error) answer {
		if err != nil {
			return failed
		}
		return answer{verdictOf(d.Allowed), d.Source}
	}
	described := func(s client.State, err error) answer {
		if err != nil {
			return failed
		}
		return answer{strconv.FormatInt(s.Remaining, 10), s.Source}
	}
	return func(c call) answer {
		policy, key, opts := c.budgets[0].Policy, c.budgets[0].Key, []client.TakeOption{client.RequestID(c.id)}
		for _, b := range c.budgets[1:] {
			opts = append(opts, client.Also(b.Policy, b.Key))
		}
		switch c.route {
		case "atomic":
			request := client.Request{Policy: policy, Key: key, Cost: c.cost, Also: c.budgets[1:]}
			results, err := cl.TakeBatch(ctx, []client.Request{request}, client.Atomic())
			testutil.Must(t, err)
			return decided(results[0].Decision, results[0].Err)
		case "reservations":
			r, err := cl.Reserve(ctx, policy, key, c.cost, opts...)
			return decided(cmp.Or(r, new(client.Reservation)).Decision, err)
		case "permits":
			p, err := cl.Acquire(ctx, policy, key, opts...)
			return decided(cmp.Or(p, new(client.Permit)).Decision, err)
		case "peek":
			return described(cl.Peek(ctx, policy, key, opts...))
		case "refund":
			r, err := cl.RefundN(ctx, policy, key, c.cost, opts...)
			return described(r.State, err)
		}
		return decided(cl.Take(ctx, policy, key, c.cost, opts...))
	}
}

// viaEnvoy starts a service with a rule for each policy.
func viaEnvoy(t *testing.T, store adapter.Store, peeksFirst bool) func(call) answer {
	root, rules := t.TempDir(), "domain: d\ndescriptors:\n"
	for name := range readTable(t).Policies {
		rules += fmt.Sprintf("- {key: %s, policy: %[1]s}\n", name)
	}
	testutil.Must(t, os.Mkdir(filepath.Join(root, "config"), 0o700))
	testutil.Must(t, os.WriteFile(filepath.Join(root, "config", "d.yaml"), []byte(rules), 0o600))
	env := map[string]string{
		"RUNTIME_ROOT": root, "RUNTIME_WATCH_ROOT": "false", "USE_STATSD": "false", "PROMETHEUS_ADDR": process.FreeAddr(),
		"STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT": strconv.FormatBool(peeksFirst),
	}
	for _, port := range []string{"", "GRPC_", "DEBUG_"} {
		env[port+"HOST"], env[port+"PORT"], _ = net.SplitHostPort(process.FreeAddr())
	}
	settings, err := envoy.ReadSettings(func(name string) string { return env[name] }, io.Discard)
	testutil.Must(t, err)
	addr := net.JoinHostPort(env["HOST"], env["PORT"])
	serve(t, addr, func(ctx context.Context) error { return envoy.Run(ctx, settings, store) })
	return func(c call) answer {
		entries := []any{map[string]string{"key": c.budgets[0].Policy, "value": c.budgets[0].Key}}
		body := map[string]any{"domain": "d", "hits_addend": c.cost, "descriptors": []any{map[string]any{"entries": entries}}}
		status := post(t, "http://"+addr+"/json", body, new(any))
		if status != http.StatusOK && status != http.StatusTooManyRequests {
			return failed
		}
		return answer{verdict: verdictOf(status == http.StatusOK)}
	}
}

func viaRedis(t *testing.T, addr string) func(call) answer {
	r := goredis.NewClient(&goredis.Options{Addr: addr, ReadTimeout: time.Minute, MaxRetries: -1})
	t.Cleanup(func() { r.Close() })
	return func(c call) answer {
		reply, err := r.Do(t.Context(), "RL.TAKE", c.budgets[0].Policy, c.budgets[0].Key, c.cost).Slice()
		if err != nil {
			return failed
		}
		return answer{verdict: verdictOf(reply[0] == int64(1))}
	}
}
