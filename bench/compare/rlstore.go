package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// startRlstore starts three nodes with one shard, unless their flags say otherwise.
func (r *run) startRlstore(ctx context.Context, s *servers) (errs error) {
	far := func(target string) string {
		addr, err := r.relay(ctx, target)
		errs = errors.Join(errs, err)
		return addr
	}
	s.trio = &rlstoreTrio{}
	if !s.isPlain {
		s.trio.adminOptions = []client.Option{client.WithTLS(s.tls), client.WithToken(s.token)}
	}
	var raft, http, redis, pprof [3]string
	for i := range 3 {
		dir, err := r.newDataDir(i)
		if err != nil {
			return err
		}
		n := process.NewNode(s.program, dir, fmt.Sprint("n", i+1), "--bootstrap-expect=3")
		n.TLS = !s.isPlain
		raft[i], http[i], redis[i], pprof[i] = far(n.Raft), far(n.HTTP), process.FreeAddr(), process.FreeAddr()
		n.Args = append(slices.Concat(n.Args, s.flags, s.nodeFlags),
			"--raft-advertise="+raft[i], "--http-advertise="+http[i], "--redis-addr="+redis[i], "--pprof-addr="+pprof[i])
		s.trio.cluster = append(s.trio.cluster, n)
	}
	nodes := s.trio.cluster
	for _, n := range nodes {
		n.Args = append(n.Args, "--join="+strings.Join(raft[:], ","))
	}
	r.trios = append(r.trios, s.trio)
	if err := errors.Join(errs, s.trio.start(ctx)); err != nil {
		return withLogs(err, nodes)
	}
	leaderOf, err := s.trio.leaders(ctx)
	if err != nil {
		return err
	}
	i := leaderOf("any key")
	s.url, s.pprofAddr = strings.Replace(nodes[i].URL(), nodes[i].HTTP, http[i], 1), pprof[i]
	s.redis = &redisStore{addr: far(redis[i]), security: s.security}
	return errors.Join(errs, putPolicies(ctx, s.trio.admin, s.mode))
}

func putPolicies(ctx context.Context, c *client.Client, mode string) error {
	for name, rate := range map[string]int64{mainPolicy: perSecond, hotPolicy: 1e9} {
		limits := []api.Limit{{Rate: rate, Per: api.Duration(time.Second)}}
		if _, err := c.PutPolicy(ctx, api.Policy{Name: name, Mode: mode, Limits: limits}); err != nil {
			return err
		}
	}
	return nil
}

// cluster starts three nodes of this tree with default settings, and returns their URLs.
func (r *run) cluster(ctx context.Context) ([]string, error) {
	s, err := r.startStore(ctx, store{program: r.rlstore, isPlain: true})
	return s.trio.cluster.URLs(), err
}

// profile starts a CPU profile of the leader, if the flags ask for one.
func (r *run) profile(ctx context.Context, name string, s *servers) (wait func()) {
	var done sync.WaitGroup
	if r.profiles != "" && !s.isRedis {
		url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", s.pprofAddr, max(1, r.duration.Seconds()))
		file := filepath.Join(r.profiles, strings.ReplaceAll(name, " ", "-")+".pprof")
		done.Go(func() {
			if _, err := output(ctx, "curl", "-fsS", "--create-dirs", "-o", file, url); err != nil {
				log.Print(err)
			}
		})
	}
	return done.Wait
}

// bench runs rlstore bench and keeps its result.
func (r *run) bench(ctx context.Context, name string, s *servers, c loadgen.Config) error {
	args := append([]string{"bench", "--endpoints", s.url, "-o", "json", "--policy", c.Policy,
		"--keys", strconv.Itoa(c.Keys), "--distribution", c.Distribution, "--concurrency", strconv.Itoa(c.Concurrency),
		"--batch", strconv.Itoa(c.Batch), "--rate", strconv.FormatInt(c.Rate, 10),
		"--warmup", c.Warmup.String(), "--duration", c.Duration.String(), "--timeout", "10s"}, s.clientFlags...)
	out, err := output(ctx, s.program, args...)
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

// runClients runs goclients. Only an open loop calls eachSecond.
func (s store) runClients(
	ctx context.Context, clients int, load loadgen.Config, args []string, eachSecond func(loadgen.Progress),
) (*loadgen.Result, error) {
	config, err := json.Marshal(load)
	if err != nil {
		return nil, err
	}
	flags := []string{"-clients", fmt.Sprint(clients), "-load", string(config),
		"-warmup", load.Warmup.String(), "-duration", load.Duration.String()}
	cmd := exec.CommandContext(ctx, s.goClients, slices.Concat(flags, args)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	lines := json.NewDecoder(out)
	for {
		var line struct {
			Second loadgen.Progress
			Result *loadgen.Result
		}
		if err := lines.Decode(&line); err != nil || line.Result != nil {
			return line.Result, cmp.Or(cmd.Wait(), err)
		}
		eachSecond(line.Second)
	}
}
