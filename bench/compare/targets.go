package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/load"
)

const (
	callers      = 64   // of single takes, and connections of HTTP
	batch        = 1000 // takes, or commands in a pipeline
	batchCallers = 64   // of batches: more add nothing but waiting
	hotCallers   = 16   // of batches on one key, which are one shard's
	redisCallers = 4    // of pipelines: Redis has one thread, and more only make its commands wait
	manyCallers  = 4000 // goroutines of single takes

	defaultPolicy = "bench" // of rlstore bench
)

func (r *run) redis(ctx context.Context, name string, args ...string) error {
	s, err := r.startRedis(ctx, args...)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := r.drive(ctx, name+" 1", s, r.load(1, 1)); err != nil {
		return err
	}
	if err := r.drive(ctx, name+" 64", s, r.load(callers, 1)); err != nil {
		return err
	}
	return r.drive(ctx, name+" pipelined", s, r.load(redisCallers, batch))
}

func (r *run) startRedis(ctx context.Context, args ...string) (s *redisStore, err error) {
	addr := process.FreeAddr()
	dir, err := r.folder("redis")
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(addr)
	if err := r.start("redis-server", append(args, "--port", port, "--bind", "127.0.0.1", "--dir", dir, "--save", "")...); err != nil {
		return nil, err
	}
	err = eventually(ctx, "redis", func() bool { s, err = dialRedis(addr); return err == nil })
	return s, err
}

func (r *run) etcd(ctx context.Context) error {
	const members = 3
	var addrs [2 * members]string
	for i := range addrs {
		addrs[i] = process.FreeAddr()
	}
	var peers []string
	for i := range members {
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i, addrs[members+i]))
	}
	for i := range members {
		dir, err := r.folder("etcd")
		if err != nil {
			return err
		}
		client, peer := "http://"+addrs[i], "http://"+addrs[members+i]
		if err := r.start("etcd", "--name", fmt.Sprintf("m%d", i), "--data-dir", dir,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ",")); err != nil {
			return err
		}
	}
	var leader *etcdStore
	if err := eventually(ctx, "etcd", func() bool {
		for _, addr := range addrs[:members] {
			s := newEtcd("http://" + addr)
			if s.leads(ctx) {
				leader = s
				return true
			}
			s.Close()
		}
		return false
	}); err != nil {
		return err
	}
	defer leader.Close()
	if err := r.drive(ctx, "etcd 1", leader, r.load(1, 1)); err != nil {
		return err
	}
	return r.drive(ctx, "etcd 64", leader, r.load(callers, 1))
}

var engineP50 = regexp.MustCompile(`(?m)^BenchmarkEngine\S*\s.*?([0-9.]+) p50-µs`)

func (r *run) engine(ctx context.Context, program string) error {
	dir, err := r.folder("engine")
	if err != nil {
		return err
	}
	out, err := output(ctx, "env", "TMPDIR="+dir, program,
		"-test.run", "^$", "-test.bench", "^BenchmarkEngine$", "-test.benchtime", r.duration.String())
	if err != nil {
		return err
	}
	m := engineP50.FindStringSubmatch(out)
	if m == nil {
		return fmt.Errorf("no p50 in %s", out)
	}
	p50, err := strconv.ParseFloat(m[1], 64)
	r.figures.add("engine p50", p50/1000)
	return err
}

func (r *run) bare(ctx context.Context) error {
	addr := process.FreeAddr()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := r.start(self, "-serve-bare", addr); err != nil {
		return err
	}
	if err := eventually(ctx, "the bare handler", func() bool { return answers(ctx, "http://"+addr) }); err != nil {
		return err
	}
	return r.wrk(ctx, "bare", "http://"+addr)
}

// answers reports whether an HTTP server responds.
func answers(ctx context.Context, url string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	res, err := process.HTTPClient.Do(req)
	if err != nil {
		return false
	}
	res.Body.Close()
	return res.StatusCode < 500
}

// cluster starts nodes with default settings except flags, and returns their URLs.
func (r *run) cluster(ctx context.Context, nodes int, flags ...string) ([]string, error) {
	dir, err := r.folder("rlstore")
	if err != nil {
		return nil, err
	}
	c := process.NewCluster(r.rlstore, dir, nodes, flags...)
	r.redisAddr = process.FreeAddr()
	c[0].Args = append(c[0].Args, "--redis-addr", r.redisAddr)
	for _, n := range c {
		n.TLS = slices.Contains(flags, "--certs-dir")
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	for _, n := range c {
		r.procs = append(r.procs, n.Proc)
	}
	return c.URLs(), nil
}

// ours measures three nodes with default settings.
func (r *run) ours(ctx context.Context) error {
	urls, err := r.cluster(ctx, 3)
	if err != nil {
		return err
	}
	if err := r.strict(ctx, urls); err != nil {
		return err
	}
	hot := r.load(hotCallers, batch)
	hot.Distribution = load.One
	if err := r.bench(ctx, urls, "rlstore hot", hot); err != nil {
		return err
	}
	half := r.load(callers, batch)
	half.Rate = int64(r.figures.last("rlstore batches") / 2)
	if err := r.bench(ctx, urls, "rlstore half", half); err != nil {
		return err
	}
	return r.modes(ctx, urls)
}

// secure measures three nodes with certificates and tokens.
func (r *run) secure(ctx context.Context) error {
	dir, err := r.folder("certs")
	if err != nil {
		return err
	}
	if _, err := output(ctx, r.rlstore, "cert", "ca", "--dir", dir); err != nil {
		return err
	}
	if _, err := output(ctx, r.rlstore, "cert", "node", "n", "--host", "127.0.0.1", "--dir", dir); err != nil {
		return err
	}
	token := filepath.Join(dir, "token")
	if err := os.WriteFile(token, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		return err
	}
	urls, err := r.cluster(ctx, 3, "--certs-dir", filepath.Join(dir, "n"), "--root-token-file", token)
	if err != nil {
		return err
	}
	flags := []string{"--tls-ca", filepath.Join(dir, "ca", "ca.crt"), "--token-file", token}
	if err := r.bench(ctx, urls, "secure batches", r.load(batchCallers, batch), flags...); err != nil {
		return err
	}
	return r.bench(ctx, urls, "secure 64", r.load(callers, 1), flags...)
}

// strict measures takes with a strict policy.
func (r *run) strict(ctx context.Context, urls []string) error {
	for _, m := range []struct {
		name string
		load load.Config
	}{
		{"rlstore batches", r.load(batchCallers, batch)},
		{"rlstore many", r.load(manyCallers, 1)},
		{"rlstore 64", r.load(callers, 1)},
		{"rlstore 1", r.load(1, 1)},
	} {
		if err := r.bench(ctx, urls, m.name, m.load); err != nil {
			return err
		}
	}
	return r.wrk(ctx, "rlstore json", urls[0])
}

// modes measures policies whose takes the Go client decides from memory.
func (r *run) modes(ctx context.Context, urls []string) error {
	c, err := client.New(urls)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, mode := range []string{"leased", "soft"} {
		spread := r.load(callers, 1)
		spread.Policy = defaultPolicy + "-" + mode
		hot := spread
		hot.Distribution = load.One
		policy := api.Policy{
			Name: spread.Policy, Mode: mode, Limits: []api.Limit{{Rate: perMinute, Per: api.Duration(time.Minute), Burst: burst}},
		}
		if _, err := c.PutPolicy(ctx, policy); err != nil {
			return err
		}
		if err := r.bench(ctx, urls, "rlstore "+mode, spread); err != nil {
			return err
		}
		if err := r.bench(ctx, urls, "rlstore "+mode+" hot", hot); err != nil {
			return err
		}
	}
	return nil
}

// bench runs rlstore bench and keeps its result.
func (r *run) bench(ctx context.Context, urls []string, name string, c load.Config, flags ...string) error {
	result, err := r.runBench(ctx, urls, c, flags...)
	if err != nil {
		return err
	}
	if result.Unsent > 0 {
		log.Printf("  %s: %d takes were not sent in time", name, result.Unsent)
	}
	return r.keep(name, result)
}

// runBench runs rlstore bench.
func (r *run) runBench(ctx context.Context, urls []string, c load.Config, flags ...string) (*load.Result, error) {
	if c.Policy != defaultPolicy { // that one it makes itself
		flags = append(flags, "--policy", c.Policy)
	}
	args := append([]string{"bench", "--endpoints", strings.Join(urls, ","), "-o", "json",
		"--keys", strconv.Itoa(c.Keys), "--distribution", c.Distribution, "--concurrency", strconv.Itoa(c.Concurrency),
		"--batch", strconv.Itoa(c.Batch), "--rate", strconv.FormatInt(c.Rate, 10),
		"--warmup", c.Warmup.String(), "--duration", c.Duration.String(), "--timeout", "10s"}, flags...)
	out, err := output(ctx, r.rlstore, args...)
	if err != nil {
		return nil, err
	}
	result := &load.Result{}
	return result, json.Unmarshal([]byte(out), result)
}

// takes prepares all requests in advance, so that wrk needs little processor time.
const takes = `
local requests, at = {}, 0
function init(args)
  for i = 1, tonumber(args[1]) do
    requests[i] = wrk.format("POST", nil, {["Content-Type"] = "application/json"},
      string.format('{"policy":"bench","key":"bench:key:%010d"}', i - 1))
  end
end
function request()
  at = at % #requests + 1
  return requests[at]
end
`

var (
	wrkRate = regexp.MustCompile(`Requests/sec:\s*([0-9.]+)`)
	wrkBad  = regexp.MustCompile(`Non-2xx or 3xx responses: \d+|Socket errors: .*`)
)

// wrk sends JSON takes to a URL.
func (r *run) wrk(ctx context.Context, name, url string) error {
	script := filepath.Join(r.lab.dir, "takes.lua")
	if err := os.WriteFile(script, []byte(takes), 0o600); err != nil {
		return err
	}
	warmUp := max(time.Second, r.duration/5)
	for i, d := range []time.Duration{warmUp, max(time.Second, r.duration)} { // wrk knows whole seconds
		out, err := output(ctx, "wrk", "-t", "2", "-c", strconv.Itoa(callers), "-d", fmt.Sprintf("%.0fs", d.Seconds()),
			"-s", script, url+"/v1/take", "--", strconv.Itoa(r.keys))
		if err != nil {
			return err
		}
		m := wrkRate.FindStringSubmatch(out)
		if bad := wrkBad.FindString(out); bad != "" || m == nil {
			return fmt.Errorf("wrk: %s\n%s", bad, out)
		}
		rate, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			return err
		}
		if i == 1 {
			r.figures.add(name, rate)
			log.Printf("  %s: %.0f /s", name, rate)
		}
	}
	return nil
}
