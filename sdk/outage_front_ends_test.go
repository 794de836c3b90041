//go:build check

package sdk

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing/fstest"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A taker returns + if its take is allowed, - if it is denied, ! for an error, and ? if it can't connect.
type taker func(policy, key string) string

type way struct {
	name, row string // row is its name in docs/outages.md
	start     func() taker
}

const (
	callersTimeout = 4 * time.Second
	packagesRow    = "Node.js and Python"
	envoyRow       = "a running `rlstore ratelimit`"
)

func (o *outage) ways(programs []program) []way {
	ways := []way{
		{"Go's middleware", "Go", func() taker { return o.middleware(client.Closed) }},
		{"Envoy's service", envoyRow, o.envoyService},
		{"an edge's reverse proxy", "an edge as a reverse proxy", o.reverseProxy},
	}
	for _, p := range programs {
		if p.name != "go" {
			ways = append(ways, way{p.name, packagesRow, func() taker { return o.driver(p) }})
		}
	}
	last := o.nodes[2]
	for name, via := range map[string]func(http, redis, token string) taker{"takes": takes, "checks": checks, "Redis": redis} {
		ways = append(ways, way{"an edge's " + name, "an edge", func() taker { return via(o.edge()) }})
		if !o.isTotal() {
			ways = append(ways, way{"a node's " + name, "an edge", func() taker { return via(last.HTTP, o.redisAddr, o.token) }})
		}
	}
	if !o.isTotal() { // the option is only for policies that no node can tell
		ways = append(ways, way{"Go with WithUnavailable(Open)", "Go", func() taker { return o.middleware(client.Open) }})
	}
	return ways
}

func (o *outage) middleware(rule client.Rule) taker {
	c := process.NewClient(o, o.nodes.URLs(),
		client.WithToken(o.token), client.WithTimeout(callersTimeout), client.WithUnavailable(rule))
	limit := rlhttp.New(c, "", rlhttp.WithPolicy(func(r *http.Request) string { return path.Base(r.URL.Path) }),
		rlhttp.WithKey(rlhttp.ByHeader("User")), rlhttp.OnError(func(*http.Request, error) {}))
	server := httptest.NewServer(limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	o.Cleanup(server.Close)
	return checks(server.Listener.Addr().String(), "", "")
}

func (o *outage) driver(p program) taker {
	d := startDriver(o.T, p, config{
		Endpoints: o.nodes.URLs(), Token: o.token, warns: []string{},
		TimeoutMS: int(callersTimeout.Milliseconds()),
	})
	var sending sync.Mutex
	return func(policy, key string) string {
		sending.Lock()
		ids := d.send(o.T, call{"op": []byte(`"take"`), "policy": quoted(policy), "key": quoted(key)}, step{})
		sending.Unlock()
		testutil.Eventually(o, d.name+" answers", func() bool { return d.answered(ids) })
		a, _ := d.answers.Load(ids[0])
		return cmp.Or(map[string]string{"allowed": "+", "denied": "-"}[a.(answer).Result], "!")
	}
}

func quoted(s string) []byte { return strconv.AppendQuote(nil, s) }

// run starts a command of rlstore as a client of the cluster.
func (o *outage) run(env []string, args ...string) {
	cmd := exec.Command(needBinary(o.T), args...)
	cmd.Env = append(env, "RLSTORE_ENDPOINTS="+strings.Join(o.nodes.URLs(), ","), "RLSTORE_TOKEN="+o.token,
		"RLSTORE_TIMEOUT="+callersTimeout.String())
	p, err := process.Start(cmd, filepath.Join(o.TempDir(), "log"))
	testutil.Must(o, err)
	o.Cleanup(p.Kill)
}

func (o *outage) edge() (httpAddr, redisAddr, token string) {
	httpAddr, redisAddr = process.FreeAddr(), process.FreeAddr()
	args := []string{"edge", "--http-addr", httpAddr, "--redis-addr", redisAddr}
	if o.isTotal() {
		args = append(args, "--fail-open", "open")
	}
	o.run(nil, args...)
	return httpAddr, redisAddr, ""
}

// reverseProxy has a route for each policy. The policy that it checks for all requests never denies one.
func (o *outage) reverseProxy() taker {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	o.Cleanup(app.Close)
	addr := process.FreeAddr()
	args := []string{
		"edge", "--http-addr", process.FreeAddr(), "--proxy-addr", addr, "--proxy-to", app.URL,
		"--proxy-policies", "site", "--proxy-route", "/closed=closed /open=open /local=local /other=other",
	}
	if o.isTotal() {
		args = append(args, "--fail-open", "site,open")
	}
	o.run(nil, args...)
	return func(policy, key string) string { return ask(addr+"/"+policy, "", http.Header{"User": {key}}) }
}

func (o *outage) envoyService() taker {
	const rules = `{domain: d, descriptors: [{key: closed, policy: closed}, {key: open, policy: open},
  {key: local, policy: local}, {key: other, policy: other}]}`
	dir, addr := o.TempDir(), process.FreeAddr()
	testutil.Must(o, os.CopyFS(dir, fstest.MapFS{"config/d.yaml": {Data: []byte(rules)}}))
	_, port, _ := net.SplitHostPort(addr)
	env := strings.Fields("HOST=127.0.0.1 GRPC_HOST=127.0.0.1 DEBUG_HOST=127.0.0.1 GRPC_PORT=0 DEBUG_PORT=0 USE_STATSD=false")
	o.run(append(env, "RUNTIME_ROOT="+dir, "PORT="+port), "ratelimit")
	return func(policy, key string) string {
		const body = `{"domain":"d","descriptors":[{"entries":[{"key":%q,"value":%q}]}]}`
		return ask(addr+"/json", fmt.Sprintf(body, policy, key), http.Header{})
	}
}

func takes(addr, _, token string) taker {
	return func(policy, key string) string {
		body := fmt.Sprintf(`{"policy":%q,"key":%q}`, policy, key)
		return ask(addr+"/v1/take?deny_status=429", body, http.Header{"Authorization": {"Bearer " + token}})
	}
}

func checks(addr, _, token string) taker {
	return func(policy, key string) string {
		return ask(addr+"/v1/check/"+policy, "", http.Header{"User": {key}, api.HeaderToken: {token}})
	}
}

func ask(target, body string, header http.Header) string {
	r, _ := http.NewRequest(http.MethodPost, "http://"+target, strings.NewReader(body))
	r.Header = header
	header.Set("Content-Type", api.MediaJSON)
	resp, err := process.HTTPClient.Do(r)
	if err != nil {
		return "?"
	}
	resp.Body.Close()
	return cmp.Or(map[int]string{http.StatusOK: "+", http.StatusTooManyRequests: "-"}[resp.StatusCode], "!")
}

func redis(_, addr, token string) taker {
	return func(policy, key string) string {
		c := goredis.NewClient(&goredis.Options{Addr: addr, Password: token, MaxRetries: -1, ReadTimeout: time.Minute})
		defer c.Close()
		reply, err := c.Do(context.Background(), "RL.TAKE", policy, key).Int64Slice()
		if err != nil {
			return "!"
		}
		return map[int64]string{1: "+", 0: "-"}[reply[0]]
	}
}
