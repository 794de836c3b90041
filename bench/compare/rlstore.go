package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/loadgen"
)

// cluster starts three nodes with default settings except flags, and returns their URLs.
func (r *run) cluster(ctx context.Context, flags ...string) ([]string, error) {
	dir, err := r.newDir("rlstore")
	if err != nil {
		return nil, err
	}
	c := process.NewCluster(r.rlstore, dir, 3, flags...)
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
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.strict(ctx, urls); err != nil {
		return err
	}
	hot := r.load(hotCallers, batch)
	hot.Distribution = loadgen.One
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
	dir, err := r.newDir("certs")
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
	urls, err := r.cluster(ctx, "--certs-dir", filepath.Join(dir, "n"), "--root-token-file", token)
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
		load loadgen.Config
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
		hot.Distribution = loadgen.One
		policy := api.Policy{
			Name: spread.Policy, Mode: mode,
			Limits: []api.Limit{{Rate: perMinute, Per: api.Duration(time.Minute), Burst: burst}},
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
func (r *run) bench(ctx context.Context, urls []string, name string, c loadgen.Config, flags ...string) error {
	if c.Policy != defaultPolicy { // rlstore bench creates that one itself
		flags = append(flags, "--policy", c.Policy)
	}
	args := append([]string{"bench", "--endpoints", strings.Join(urls, ","), "-o", "json",
		"--keys", strconv.Itoa(c.Keys), "--distribution", c.Distribution, "--concurrency", strconv.Itoa(c.Concurrency),
		"--batch", strconv.Itoa(c.Batch), "--rate", strconv.FormatInt(c.Rate, 10),
		"--warmup", c.Warmup.String(), "--duration", c.Duration.String(), "--timeout", "10s"}, flags...)
	out, err := output(ctx, r.rlstore, args...)
	if err != nil {
		return err
	}
	var result loadgen.Result
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		return err
	}
	if result.Unsent > 0 {
		log.Printf("  %s: %d takes were not sent in time", name, result.Unsent)
	}
	return r.keep(name, &result)
}
