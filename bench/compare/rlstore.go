package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// cluster starts three nodes with default settings except flags, and returns their URLs.
func (r *run) cluster(ctx context.Context, flags ...string) ([]string, error) {
	dir, err := r.newDir("rlstore")
	if err != nil {
		return nil, err
	}
	c := process.NewCluster(r.rlstore, dir, 3, flags...)
	r.redisAddr, r.pprofAddr = process.FreeAddr(), process.FreeAddr()
	c[0].Args = append(c[0].Args, "--redis-addr", r.redisAddr)
	if r.profiles != "" {
		c[0].Args = append(c[0].Args, "--pprof-addr", r.pprofAddr)
	}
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

// ours measures single takes with three nodes and default settings.
func (r *run) ours(ctx context.Context) error {
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.putPolicy(ctx, urls, mainPolicy, "strict", perSecond); err != nil {
		return err
	}
	if err := r.bench(ctx, urls, "rlstore many", r.load(manyCallers, 1)); err != nil {
		return err
	}
	if err := r.singleTakes(ctx, urls, "rlstore"); err != nil {
		return err
	}
	return r.wrk(ctx, "rlstore check", urls[0]+"/v1/check/"+mainPolicy, proxyCheck)
}

// putPolicy creates a token bucket with a rate per second. flags are those for the rlstore command.
func (r *run) putPolicy(ctx context.Context, urls []string, name, mode string, rate int, flags ...string) error {
	file := filepath.Join(r.lab.dir, "policy.yaml")
	doc := fmt.Appendf(nil, "{name: %s, mode: %s, limits: [{rate: %d, per: 1s}]}", name, mode, rate)
	if err := os.WriteFile(file, doc, 0o600); err != nil {
		return err
	}
	args := append([]string{"policy", "apply", "-f", file, "--endpoints", urls[0]}, flags...)
	_, err := output(ctx, r.rlstore, args...)
	return err
}

// profile starts a processor profile at r.pprofAddr, if the flags ask for one and name is a load of rlstore.
func (r *run) profile(ctx context.Context, name string) (wait func()) {
	var done sync.WaitGroup
	if r.profiles != "" && strings.HasPrefix(name, "rlstore") {
		url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", r.pprofAddr, max(1, r.duration.Seconds()))
		file := filepath.Join(r.profiles, strings.ReplaceAll(name, " ", "-")+".pprof")
		done.Go(func() {
			if _, err := output(ctx, "curl", "-fsS", "--create-dirs", "-o", file, url); err != nil {
				log.Print(err)
			}
		})
	}
	return done.Wait
}

// credentials are the paths of what a cluster with TLS and tokens needs.
type credentials struct{ ca, certs, token string }

func (c credentials) nodeFlags() []string {
	return []string{"--certs-dir", c.certs, "--root-token-file", c.token}
}

func (c credentials) clientFlags() []string {
	return []string{"--tls-ca", c.ca, "--token-file", c.token}
}

func (r *run) newCredentials(ctx context.Context) (c credentials, _ error) {
	dir, err := r.newDir("certs")
	if err != nil {
		return c, err
	}
	if _, err := output(ctx, r.rlstore, "cert", "ca", "--dir", dir); err != nil {
		return c, err
	}
	if _, err := output(ctx, r.rlstore, "cert", "node", "n", "--host", "127.0.0.1", "--dir", dir); err != nil {
		return c, err
	}
	c.ca = filepath.Join(dir, "ca", "ca.crt")
	c.certs = filepath.Join(dir, "n")
	c.token = filepath.Join(dir, "token")
	return c, os.WriteFile(c.token, []byte(rand.Text()+rand.Text()), 0o600)
}

// secure measures three nodes with certificates and tokens.
func (r *run) secure(ctx context.Context) error {
	creds, err := r.newCredentials(ctx)
	if err != nil {
		return err
	}
	urls, err := r.cluster(ctx, creds.nodeFlags()...)
	if err != nil {
		return err
	}
	flags := creds.clientFlags()
	if err := r.putPolicy(ctx, urls, mainPolicy, "strict", perSecond, flags...); err != nil {
		return err
	}
	if err := r.bench(ctx, urls, "secure batches", r.load(batchCallers, batch), flags...); err != nil {
		return err
	}
	return r.bench(ctx, urls, "secure 64", r.load(callers, 1), flags...)
}

// deferred measures three nodes that don't wait for the disk.
func (r *run) deferred(ctx context.Context) error {
	urls, err := r.cluster(ctx, "--fsync-interval", "100ms")
	if err != nil {
		return err
	}
	if err := r.putPolicy(ctx, urls, mainPolicy, "strict", perSecond); err != nil {
		return err
	}
	return r.singleTakes(ctx, urls, "rlstore deferred")
}

// singleTakes measures single takes through each way in. The names of the figures begin with name.
func (r *run) singleTakes(ctx context.Context, urls []string, name string) error {
	for _, n := range []int{callers, 1} {
		if err := r.bench(ctx, urls, fmt.Sprint(name, " ", n), r.load(n, 1)); err != nil {
			return err
		}
	}
	port := &redisStore{addr: r.redisAddr}
	defer port.Close()
	if err := r.driveBest(ctx, name+" resp", port, singleCallers); err != nil {
		return err
	}
	return r.wrk(ctx, name+" json", urls[0]+"/v1/take", jsonTake)
}

// modes measures each mode with quiet keys, and with one key that the Go client decides from memory.
func (r *run) modes(ctx context.Context) error {
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	for _, mode := range []string{"strict", "leased", "soft"} {
		quiet, hot := r.load(callers, 1), r.load(callers, 1)
		quiet.Policy, hot.Policy, hot.Distribution = mode, mode+"-hot", loadgen.One
		err := errors.Join(r.putPolicy(ctx, urls, quiet.Policy, mode, perSecond),
			r.putPolicy(ctx, urls, hot.Policy, mode, burst/2),
			r.bench(ctx, urls, "rlstore "+mode, quiet), r.bench(ctx, urls, "rlstore "+mode+" hot", hot))
		if err != nil {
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
	defer r.profile(ctx, name)()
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
