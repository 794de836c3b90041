// Command compare compares rlstore with Redis (a token bucket in Lua, and INCREX), the Raft library alone, and an HTTP
// handler that only parses the request. All run on this machine, one after the other, with the same keys, callers
// and load generator. Run it with
//
//	make compare
//
// which installs what is missing. It prints tables in Markdown, with ratios, because
// figures of different runs can't be compared. With -greedy all, it measures how much one caller can
// slow down another. Nodes inherit settings from the environment, such as RLSTORE_SHARDS=1.
//
// Servers listen on free ports of the loopback interface. Their files are in a temporary
// directory, which is removed at the end.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

func main() {
	log.SetFlags(0)
	var r run
	flag.StringVar(&r.rlstore, "rlstore", "bin/rlstore", "the program to measure")
	flag.StringVar(&r.ratelimit, "ratelimit", "",
		"the `program` of envoyproxy/ratelimit; without it, that is not measured")
	flag.StringVar(&r.only, "only", "", "measure only the parts whose name matches this `regexp`")
	flag.StringVar(&r.profiles, "profiles", "",
		"write a processor profile of one node for each of rlstore's loads to this `directory`")
	flag.IntVar(&r.keys, "keys", 100_000, "`number` of keys")
	flag.DurationVar(&r.duration, "duration", 5*time.Second,
		"`duration` of each measurement; there is also a warm-up of a fifth of it")
	rounds := flag.Int("rounds", 1, "`number` of rounds; the tables have the medians")
	dir := flag.String("dir", os.TempDir(), "`directory` for the servers' files; its disk affects the results")
	bare := flag.String("serve-bare", "", "run only the bare HTTP handler at this `address`")
	flag.StringVar(&r.greedy, "greedy", "",
		"instead, measure how much this `attack` by one caller slows another one down; all measures all attacks")
	attacker := flag.String("attack", "", "run only this `attack` against the nodes in the arguments")
	flag.Parse()
	var err error
	if *bare != "" {
		err = serveBare(*bare)
	} else if *attacker != "" {
		for _, a := range attacks {
			if a.name == *attacker {
				a.run(flag.Args())
			}
		}
	} else {
		err = r.all(*dir, *rounds)
	}
	if err != nil {
		log.Fatal(err)
	}
}

const (
	callers      = 64   // of single takes, and connections of HTTP
	batch        = 1000 // takes, or commands in a pipeline
	batchCallers = 64   // of batches: more add nothing but waiting
	hotCallers   = 16   // of batches on one key, which are one shard's
	redisCallers = 4    // of pipelines: Redis has one thread, and more only make its commands wait
	manyCallers  = 4000 // goroutines of single takes

	// All stores get the limit of mainPolicy: perSecond, with a burst of as many. Its buckets are full again after a
	// millisecond, like most real ones, so the stores delete and create them all the time.
	mainPolicy = "quick"
	perSecond  = 1000
	// A single key would use that up, so it gets the policy of rlstore bench, which has a huge burst.
	defaultPolicy = "bench"
	burst         = 2_000_000_000
)

var fsyncAlways = []string{"--appendonly", "yes", "--appendfsync", "always"}

// run is one run of everything.
type run struct {
	rlstore   string
	keys      int
	duration  time.Duration
	greedy    string
	ratelimit string
	only      string
	profiles  string

	lab
	redisAddr string // of the first node of the last cluster
	pprofAddr string // of the same node
	figures   figures
	steal     float64 // share of the processors that the host took
}

func (r *run) all(dir string, rounds int) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if r.lab.dir, err = os.MkdirTemp(dir, "rlstore-compare-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.lab.dir)
	if r.rlstore, err = filepath.Abs(r.rlstore); err != nil {
		return err
	}
	defer r.stop()
	if r.greedy != "" {
		return r.measureGreedy(ctx, os.Stdout)
	}
	only, err := regexp.Compile(r.only)
	if err != nil {
		return err
	}
	if err := checkRedis(ctx); err != nil {
		return err
	}
	r.figures = figures{}
	engine := filepath.Join(r.lab.dir, "engine.test")
	if only.MatchString("the bare engine") {
		if _, err := output(ctx, "go", "test", "-c", "-o", engine, "./bench"); err != nil {
			return err
		}
	}
	steal := startSteal()
	for i := range rounds {
		for _, part := range []struct {
			name string
			f    func(context.Context) error
		}{
			{"batches", r.batches},
			{"redis", r.redis("redis", 0)},
			{"redis with INCREX", r.increx},
			{"redis with fsync always", r.redis("redis-fsync", 0, fsyncAlways...)},
			{"redis with replicas", r.redis("redis-replicas", 2)},
			{"redis with replicas and fsync always", r.redis("redis-durable", 2, fsyncAlways...)},
			{"the bare engine", func(ctx context.Context) error { return r.engine(ctx, engine) }},
			{"the bare handler", r.bare},
			{"the disk", r.disk},
			{"rlstore", r.ours},
			{"rlstore with --fsync-interval", r.deferred},
			{"rlstore's modes", r.modes},
			{"an edge", r.edge},
			{"rlstore with certificates and tokens", r.secure},
			{"envoy's service", r.envoy},
			{"redis_rate", r.redisRate},
			{"the gateway for language models", r.gateway},
		} {
			if !only.MatchString(part.name) {
				continue
			}
			log.Printf("round %d of %d: %s", i+1, rounds, part.name)
			err := part.f(ctx)
			r.stop()
			if err := errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("%s: %w", part.name, err)
			}
		}
	}
	r.steal = steal()
	return r.print(ctx, os.Stdout)
}

// load returns the load for all stores.
func (r *run) load(callers, batch int) loadgen.Config {
	return loadgen.Config{
		Policy: mainPolicy, Keys: r.keys, Distribution: loadgen.Uniform, Concurrency: callers, Batch: batch, Cost: 1,
		Warmup: r.duration / 5, Duration: r.duration, Seed: 1,
	}
}

// single is a store without batches.
type single func(ctx context.Context, key string) (allowed bool, err error)

func (s single) Take(ctx context.Context, _, key string, _ int64, _ ...client.TakeOption) (client.Decision, error) {
	allowed, err := s(ctx, key)
	return client.Decision{Allowed: allowed}, err
}

func (single) TakeBatch(context.Context, []client.Request, ...client.BatchOption) ([]client.BatchResult, error) {
	return nil, errors.ErrUnsupported
}

// drive measures a store and keeps the result as name.
func (r *run) drive(ctx context.Context, name string, s loadgen.Store, c loadgen.Config) error {
	defer r.profile(ctx, name)()
	result, err := loadgen.Run(ctx, s, c, nil)
	if err != nil {
		return err
	}
	return r.keep(name, result)
}

// keep adds the figures of a result. It returns an error if takes failed or were denied.
func (r *run) keep(name string, result *loadgen.Result) error {
	if result.Errors > 0 || result.Denied > 0 {
		return fmt.Errorf("%s: %d takes failed and %d were denied", name, result.Errors, result.Denied)
	}
	r.figures.add(name, result.TakesPerSecond)
	r.figures.add(name+" p50", result.Latency.P50)
	r.figures.add(name+" p99", result.Latency.P99)
	r.figures.add(name+" p99.9", result.Latency.P999)
	log.Printf("  %s: %.0f /s, p50 %.3g ms, p99 %.3g ms",
		name, result.TakesPerSecond, result.Latency.P50, result.Latency.P99)
	return nil
}
