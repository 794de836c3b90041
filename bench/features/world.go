package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
)

const policies = `
{name: bucket, limits: [{rate: 1000000, per: 24h}], check: {key: ["header:Customer"]}}
---
{name: sliding, limits: [{algorithm: sliding_window, rate: 1000, per: 1s}], check: {key: ["header:Customer"]}}
---
name: billed
limits: [{name: month, algorithm: fixed_window, rate: 1000000, per: month, keep: 12, credits: true}]
plans: {pro: [{name: month, rate: 2000000}]}
check: {key: ["header:Customer"]}
---
{name: once, limits: [{rate: 1, per: 24h}], check: {key: ["header:Customer"]}}
---
{name: slots, limits: [{algorithm: concurrency, max: 100}]}
`

const envoyRules = `{domain: d, descriptors: [{key: bucket, policy: bucket}, {key: sliding, policy: sliding},
  {key: billed, policy: billed}, {key: once, policy: once}]}`

// A world is a node and its front ends. Each customer has buckets, a plan, usage and a denial, and a tenth have credits.
type world struct {
	options
	dir     string
	node    *process.Node
	helpers []*process.Process // the edge, Envoy's service and the SDKs
	app     *httptest.Server
	proxy   string // the edge's address
	client  *client.Client
	redis   *redis.Client
	envoy   *grpc.ClientConn
	scripts map[string]*script
	keys    atomic.Int64 // how many calls have chosen one
}

func keyOf(customer int) string { return fmt.Sprintf("{c%d}k", customer) }

func (w *world) nextKey() string { return keyOf(int(w.keys.Add(1)) % w.size) }

// newWorld returns a world that must be closed, even after an error.
func newWorld(ctx context.Context, o options, size int) (w *world, err error) {
	o.size = size
	w = &world{options: o, scripts: map[string]*script{}}
	if w.dir, err = os.MkdirTemp("", "rlstore-features-"); err != nil {
		return w, err
	}
	redisAddr := process.FreeAddr()
	nodes := process.NewCluster(o.bin, w.dir, 1, "--redis-addr="+redisAddr, "--allow-inline-limits")
	if err := nodes.Start(ctx); err != nil {
		return w, err
	}
	w.node, w.redis = nodes[0], redis.NewClient(&redis.Options{Addr: redisAddr, PoolSize: callers})
	if w.client, err = client.New(nodes.URLs(), client.WithTimeout(time.Minute)); err != nil {
		return w, err
	}
	for _, step := range []func(context.Context) error{w.writeFiles, w.fill, w.startEdge, w.startEnvoy} {
		if err := step(ctx); err != nil {
			return w, err
		}
	}
	return w, nil
}

func (w *world) close() {
	for _, p := range w.helpers {
		p.Kill()
	}
	if w.envoy != nil {
		w.envoy.Close()
	}
	if w.app != nil {
		w.app.Close()
	}
	if w.client != nil {
		w.client.Close()
	}
	if w.node != nil {
		w.redis.Close()
		w.node.Proc.Kill()
	}
	os.RemoveAll(w.dir)
}

func (w *world) writeFiles(context.Context) error {
	lines := func(n int, line func(i int) string) string {
		var text strings.Builder
		for i := range n {
			text.WriteString(line(i) + "\n")
		}
		return text.String()
	}
	address := func(i int) string { return fmt.Sprintf("10.%d.%d.%d", i>>16&255, i>>8&255, i&255) }
	const request = ` - - [05/Jan/2027:10:00:00 +0000] "GET / HTTP/1.1" 200 5 "-" "curl"`
	for name, text := range map[string]string{
		"policies.yaml": policies + lines(w.size/100, func(i int) string {
			return fmt.Sprintf("---\n{name: p%d, limits: [{rate: 10, per: 1s}]}", i)
		}),
		"one.yaml":            "{name: bucket, limits: [{rate: 10, per: 1s}]}",
		"usage.csv":           "key,used\n" + lines(w.size, func(i int) string { return keyOf(i) + ",5" }),
		"blocks.txt":          lines(w.size/10, address),
		"access.log":          lines(w.size, func(i int) string { return address(i) + request }),
		"envoy/config/d.yaml": envoyRules,
	} {
		path := filepath.Join(w.dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) fill(ctx context.Context) error {
	if err := w.command(ctx, "policy apply -f policies.yaml"); err != nil {
		return err
	}
	var plans []api.Override
	var takes []client.Request
	for i := range w.size {
		plans = append(plans, api.Override{Key: keyOf(i), Plan: "pro"})
		for _, policy := range []string{"bucket", "billed", "once", "once"} {
			takes = append(takes, client.Request{Policy: policy, Key: keyOf(i), Cost: 1})
		}
	}
	for batch := range slices.Chunk(plans, 1000) {
		if _, err := w.client.EditOverrides(ctx, "billed", api.OverrideEdit{Put: batch}); err != nil {
			return err
		}
	}
	for batch := range slices.Chunk(takes, 5000) {
		results, err := w.client.TakeBatch(ctx, batch)
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		if err != nil {
			return err
		}
	}
	return together(w.size/10, func() error {
		_, err := w.client.AddCredits(ctx, api.CreditRequest{Policy: "billed", Key: w.nextKey(), ID: "gift", Amount: 100})
		return err
	})
}

// start runs a helper until the world is closed.
func (w *world) start(cmd *exec.Cmd) (*process.Process, error) {
	cmd.Env = append(cmd.Environ(), "RLSTORE_ENDPOINTS="+w.node.URL())
	p, err := process.Start(cmd, filepath.Join(w.dir, "helpers.log"))
	if err == nil {
		w.helpers = append(w.helpers, p)
	}
	return p, err
}

// serve starts a helper, and waits until it is healthy.
func (w *world) serve(ctx context.Context, cmd *exec.Cmd, healthURL string) error {
	p, err := w.start(cmd)
	if err != nil {
		return err
	}
	return p.WaitFor(ctx, time.Minute, func(ctx context.Context) error {
		_, err := send(ctx, http.MethodGet, healthURL, "", "", http.StatusOK)
		return err
	})
}

func (w *world) startEdge(ctx context.Context) error {
	w.app, w.proxy = httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})), process.FreeAddr()
	addr := process.FreeAddr()
	return w.serve(ctx, exec.Command(w.bin, "edge", "--http-addr", addr, "--proxy-addr", w.proxy, "--proxy-to", w.app.URL,
		"--proxy-policies", "bucket"), "http://"+addr+"/readyz")
}

func (w *world) startEnvoy(ctx context.Context) (err error) {
	cmd, health, addr := exec.Command(w.bin, "ratelimit"), process.FreeAddr(), process.FreeAddr()
	cmd.Env = []string{"RUNTIME_ROOT=" + w.dir, "RUNTIME_SUBDIRECTORY=envoy", "RUNTIME_WATCH_ROOT=false", "DISABLE_STATS=true"}
	for prefix, addr := range map[string]string{"": health, "GRPC_": addr, "DEBUG_": process.FreeAddr()} {
		host, port, _ := net.SplitHostPort(addr)
		cmd.Env = append(cmd.Env, prefix+"HOST="+host, prefix+"PORT="+port)
	}
	if w.envoy, err = grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		return err
	}
	return w.serve(ctx, cmd, "http://"+health+"/healthcheck")
}

// cpuTime returns the time used so far. The rest is that of this process, its finished commands and the helpers.
func (w *world) cpuTime() (used cost, err error) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		if err := syscall.Getrusage(who, &usage); err != nil {
			return used, err
		}
		used.rest += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	for _, p := range w.helpers {
		t, err := p.CPUTime()
		if err != nil {
			return used, err
		}
		used.rest += t
	}
	used.node, err = w.node.Proc.CPUTime()
	return used, err
}
