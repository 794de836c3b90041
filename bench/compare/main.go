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
// -measure selects from these:
//
//	loads     throughput and latency, beside Redis
//	failures  what callers notice when a node fails, beside the last release, etcd, and Redis with Sentinel
//	clients   a client for each of 64 callers, beside the last release and INCREX with replicas and fsync
//	crowd     what hundreds of Go clients with TLS and a token notice of a killed leader, beside the last release
//	tls       each way in, with and without TLS and a token
//	release   rlstore's loads, beside the last release
//	distance  latency between zones and with slow disks, beside the last release and Redis with replicas and fsync
//	flood     what honest callers notice of a flood from denied keys, with and without remember_denials
//	overload  what is decided in time if HTTP clients send too much, beside the last release; needs root
//	volume    loads on a model of a cloud volume, beside the last release and Redis with replicas and fsync; needs root
//	powercut  whether a copy of such a volume has each confirmed entry; needs root
//
// The default is the first five, or the one whose flags are set:
//
//	make compare COMPARE="-only batches"
//	make compare COMPARE="-faults kill,pause,disk -stores rlstore,release -rounds 3"
//	RLSTORE_SHARDS=1 make compare COMPARE="-measure crowd -clients 1000 -after 10s"
//	make compare COMPARE="-measure release -rounds 4 -duration 2s"
//	make compare COMPARE="-measure distance -scenarios 8ms,slow-syncs -only go,json -stores rlstore,redis"
//
// For distance, relays give every hop the same round trip, and the program slowsync makes the syncs slow. Two processes
// send takes at random times; see package openloop. Callers of the last release use its clients, too.
//
// Servers listen on free ports of the loopback interface. Their files are in a temporary
// directory, which is removed at the end.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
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
	flag.StringVar(&r.only, "only", "", "measure only the loads whose name matches this `regexp`;\n"+
		"distance: comma-separated list of ways in, out of "+names(ways)+";\nvolume: out of "+names(volumeLoads))
	flag.StringVar(&r.profiles, "profiles", "",
		"write a processor profile of one node for each of rlstore's loads to this `directory`")
	flag.IntVar(&r.keys, "keys", 100_000, "`number` of keys")
	flag.DurationVar(&r.duration, "duration", 0,
		"`duration` of each measurement; there is also a warm-up of a fifth of it (default 5s, or 3s for distance alone)")
	flag.StringVar(&r.measure, "measure", "", "comma-separated `list` of what to measure, out of "+names(measurements))
	flag.StringVar(&r.release, "release", "", "the `program` of the last release (default: built from the git history)")
	flag.StringVar(&r.faults, "faults", "", "failures: comma-separated `list` of rows, out of "+names(faults))
	flag.StringVar(&r.stores, "stores", "", "failures: comma-separated `list` of columns, out of "+names(contenders)+
		";\nclients, distance, volume: out of "+names(distantStores)+"; crowd, overload: the same without redis")
	flag.StringVar(&r.scenarios, "scenarios", "", "distance: comma-separated `list` of tables, out of "+names(scenarios))
	flag.StringVar(&r.fileSystem, "fs", "ext4",
		"volume, powercut: the file `system`, ext4 or xfs; volume: or "+noVolume+" for the disk of -dir")
	flag.DurationVar(&r.roundTrip, "round-trip", 0, "clients, volume: add this `duration` to every hop")
	flag.IntVar(&r.storedKeys, "stored-keys", 2_000_000, "failures: `number` of keys for the snapshot and the split")
	flag.DurationVar(&r.after, "after", 3*time.Second,
		"failures, crowd: `duration` for which the calls go on after a fault")
	flag.IntVar(&r.clients, "clients", 300, "crowd: `number` of Go clients")
	flag.IntVar(&r.rounds, "rounds", 1, "`number` of rounds; the tables have the medians")
	dir := flag.String("dir", os.TempDir(), "`directory` for the servers' files; its disk affects the results")
	bare := flag.String("serve-bare", "", "run only the bare HTTP handler at this `address`")
	flag.StringVar(&r.greedy, "greedy", "",
		"instead, measure how much this `attack` by one caller slows another one down; all measures all attacks")
	attacker := flag.String("attack", "", "run only this `attack` against the nodes in the arguments")
	protocol := flag.String("call", "", "run only a caller with this `protocol`, for the address and policy that follow")
	timeSyncs := flag.Bool("time-syncs", false, "print only the median time of a sync in -dir, in milliseconds")
	flag.Parse()
	var err error
	if *bare != "" {
		err = serveBare(*bare)
	} else if *protocol != "" {
		err = runCaller(*protocol, flag.Args())
	} else if *timeSyncs {
		err = r.printSyncTime(*dir)
	} else if *attacker != "" {
		for _, a := range attacks {
			if a.name == *attacker {
				a.run(flag.Args())
			}
		}
	} else {
		err = r.all(*dir)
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
	rlstore    string
	keys       int
	duration   time.Duration
	greedy     string
	ratelimit  string
	only       string
	profiles   string
	measure    string
	rounds     int
	release    string
	faults     string
	stores     string
	scenarios  string
	fileSystem string
	roundTrip  time.Duration
	storedKeys int
	clients    int
	after      time.Duration

	lab
	redisAddr string // of the first node of the last cluster
	pprofAddr string // of the node to profile
	figures   figures
	promising map[string][]setting // by figure; see [run.keepBest]
	steal     float64              // share of the processors that the host took
}

func (r *run) all(dir string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	if r.lab.dir, err = os.MkdirTemp(dir, "rlstore-compare-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.lab.dir)
	if r.rlstore, err = filepath.Abs(r.rlstore); err != nil {
		return err
	}
	defer r.stop()
	r.measure = cmp.Or(r.measure, r.measureByDefault())
	r.duration = cmp.Or(r.duration, r.durationByDefault())
	if r.greedy != "" {
		return r.measureGreedy(ctx, os.Stdout)
	}
	if r.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	selected, err := choose("-measure", r.measure, measurements)
	if err != nil {
		return err
	}
	for i, m := range selected {
		if i > 0 {
			fmt.Println()
		}
		if err := m.run(r, ctx, os.Stdout); err != nil {
			return err
		}
	}
	return nil
}

// measurement is a value of -measure.
type measurement struct {
	name
	run func(*run, context.Context, io.Writer) error
}

var measurements = []measurement{
	{"loads", (*run).measureLoads}, {"failures", (*run).measureFailures},
	{"clients", (*run).measureClients}, {"crowd", (*run).measureCrowd}, {"tls", (*run).measureTLS},
	{"release", (*run).measureBesideRelease},
	{"distance", (*run).measureDistance}, {"flood", (*run).measureFlood}, {"overload", (*run).measureOverload},
	{"volume", (*run).measureOnVolumes}, {"powercut", (*run).measurePowerCuts},
}

func (r *run) measureByDefault() string {
	loads := r.only != "" || r.profiles != ""
	failures := r.faults != "" || r.stores != ""
	switch {
	case r.scenarios != "":
		return "distance"
	case loads && failures:
		return "loads,failures"
	case loads:
		return "loads"
	case failures:
		return "failures"
	}
	return "loads,failures,clients,crowd,tls"
}

func (r *run) durationByDefault() time.Duration {
	if r.measure == "distance" {
		return 3 * time.Second
	}
	return 5 * time.Second
}

// part is some loads that share their servers.
type part struct {
	name string
	all  func(context.Context) error
	ours func(context.Context) error // leaves out the other stores; nil if the part has only those
}

// parts returns the parts that -only selects.
func (r *run) parts() ([]part, error) {
	only, err := regexp.Compile(r.only)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc([]part{
		{"the bare engine", r.engine, nil},
		{"the bare handler", r.bare, nil},
		{"the disk", r.disk, nil},
		{"redis with fsync always", r.redis("-fsync", 0, fsyncAlways...), nil},
		{"redis with replicas", r.redis("-replicas", 2), nil},
		// The next four follow each other closely, because a machine's speed drifts.
		{"redis in memory", r.redis("", 0), nil},
		{"batches", r.batches, r.batches},
		{"rlstore by default", r.ours, r.ours},
		{"durable redis, with replicas and fsync always", r.redis("-durable", 2, fsyncAlways...), nil},
		{"rlstore with --fsync-interval", r.deferred, r.deferred},
		{"rlstore's modes", r.modes, r.modes},
		{"an edge", r.edge, r.edge},
		{"rlstore with certificates and tokens", r.secure, r.secure},
		{"envoy's service", r.envoy, r.ourEnvoy},
		{"redis_rate", r.redisRate, r.ourRedisRate},
		{"the gateway for language models", r.gateway, r.gateway},
	}, func(p part) bool { return !only.MatchString(p.name) }), nil
}

// runPart runs the loads of a part, and stops their servers.
func (r *run) runPart(ctx context.Context, round int, name string, loads func(context.Context) error) error {
	log.Printf("round %d of %d: %s", round+1, r.rounds, name)
	err := loads(ctx)
	r.stop()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// measureLoads prints the throughput and latency of rlstore and the other stores.
func (r *run) measureLoads(ctx context.Context, out io.Writer) error {
	parts, err := r.parts()
	if err != nil {
		return err
	}
	if err := checkRedis(ctx); err != nil {
		return err
	}
	r.figures = figures{}
	steal := startSteal()
	for round := range r.rounds {
		for _, p := range parts {
			if err := r.runPart(ctx, round, p.name, p.all); err != nil {
				return err
			}
		}
	}
	r.steal = steal()
	return r.print(ctx, out)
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
