// Command compare benchmarks rlstore against Redis, etcd and its own last release. They run on this machine one after
// another, with the same keys, callers and load generator. Run it with
//
//	make compare
//
// which installs what is missing, and prints the README's table. bench/README.md has the command for each other table.
// -measure selects from these:
//
//	loads     throughput and latency; -stores selects TLS, the mode and the release, and -fs the disk
//	failures  what callers notice when a node fails, versus the last release, etcd, and Redis with Sentinel
//	crowd     how a killed leader affects hundreds of Go clients with TLS and a token, versus the last release
//	flood     how a flood from denied keys affects other callers, with and without remember_denials
//	overload  what is decided in time if HTTP clients send too much, versus the last release; needs root
//	proxies   what other visitors notice if one floods Caddy, Traefik, HAProxy or Envoy; needs root
//	powercut  whether a copy of a cloud volume contains every acknowledged entry; needs root
//
// With -greedy all, it measures how much one caller can slow down another.
//
// Servers listen on free ports of the loopback interface. Their files are in a temporary
// directory, which is removed at the end.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	var r run
	flag.StringVar(&r.rlstore, "rlstore", "bin/rlstore", "the program to measure")
	flag.StringVar(&r.only, "only", "shared,clients,batches,one", "loads: comma-separated `list`, out of "+names(loads))
	flag.StringVar(&r.profiles, "profiles", "",
		"write a processor profile of one node for each of rlstore's loads to this `directory`")
	flag.IntVar(&r.keys, "keys", 100_000, "`number` of keys")
	flag.DurationVar(&r.duration, "duration", 2*time.Second,
		"`duration` of each measurement; there is also a warm-up of a fifth of it")
	flag.StringVar(&r.measure, "measure", "loads", "comma-separated `list` of what to measure, out of "+names(measurements))
	flag.StringVar(&r.release, "release", "", "the `program` of the last release (default: built from the git history)")
	flag.StringVar(&r.faults, "faults", "", "failures: comma-separated `list` of rows, out of "+names(faults))
	flag.StringVar(&r.stores, "stores", "", "failures: comma-separated `list` of columns, out of "+names(contenders)+
		";\nloads: out of "+names(stores)+";\ncrowd, overload: out of "+names(treeAndRelease)+
		";\nproxies: out of "+names(sites))
	flag.StringVar(&r.fileSystem, "fs", "",
		"loads, powercut: the file `system` of a cloud volume, ext4 or xfs; loads: or "+localDisk+" for the disk of -dir")
	flag.DurationVar(&r.roundTrip, "round-trip", 0, "loads: add this `duration` to every hop")
	flag.Float64Var(&r.nodeCPUs, "node-cpus", 0,
		"loads, proxies: limit each rlstore node to this `number` of CPUs; needs root")
	flag.IntVar(&r.storedKeys, "stored-keys", 2_000_000, "failures: `number` of keys for the snapshot and the split")
	flag.DurationVar(&r.after, "after", 3*time.Second,
		"failures, crowd: `duration` for which the calls go on after a fault")
	flag.IntVar(&r.clients, "clients", 300, "crowd: `number` of Go clients")
	flag.IntVar(&r.rounds, "rounds", 5, "`number` of rounds; the tables have the medians")
	dir := flag.String("dir", os.TempDir(), "`directory` for the servers' files; its disk affects the results")
	flag.StringVar(&r.greedy, "greedy", "",
		"instead, measure how much this `attack` by one caller slows another one down; all measures all attacks")
	attacker := flag.String("attack", "", "run only this `attack` against the nodes in the arguments")
	flag.Parse()
	var err error
	if *attacker != "" {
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
	callers    = 64   // of single takes, and connections of HTTP
	batch      = 1000 // takes, or commands in a pipeline
	hotCallers = 16   // of batches

	// All stores get the limit of mainPolicy: perSecond, with a burst of as many. Its buckets are full again after a
	// millisecond, like most real ones, so the stores delete and create them all the time.
	mainPolicy = "quick"
	perSecond  = 1000
	// A single key would use that up, so it gets a far higher limit.
	hotPolicy = "hot"
)

var fsyncAlways = []string{"--appendonly", "yes", "--appendfsync", "always"}

// run is one run of everything.
type run struct {
	rlstore    string
	keys       int
	duration   time.Duration
	greedy     string
	only       string
	profiles   string
	measure    string
	rounds     int
	release    string
	faults     string
	stores     string
	fileSystem string
	roundTrip  time.Duration
	nodeCPUs   float64
	storedKeys int
	clients    int
	after      time.Duration

	lab
	volumes   []*volume // one for each of three servers, or nil
	figures   figures
	promising map[string][]setting // by figure; see [run.keepBest]
	steal     float64              // share of the CPUs that the host took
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
	{"loads", (*run).measureLoads}, {"failures", (*run).measureFailures}, {"crowd", (*run).measureCrowd},
	{"flood", (*run).measureFlood}, {"overload", (*run).measureOverload}, {"proxies", (*run).measureProxies},
	{"powercut", (*run).measurePowerCuts},
}
