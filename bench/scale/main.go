// Command scale measures clusters that are large or growing. -parts selects from these:
//
//	nodes    each node's share of the keys and its CPU time per take, with 3, 6 and 9 nodes
//	buckets  memory, snapshots and restarts of three nodes with millions of buckets
//	aged     starts, backups, restores and memory after 90 days of usage, versus the startup time of Redis
//
// The default is nodes, or buckets if any of its flags is set:
//
//	make scale
//	make scale SCALE="-parts aged -sizes 1"
//	make scale SCALE="-buckets 2000000 -load 30s"
//	make scale SCALE="-buckets 1000000 -overrides 1000000 -load 30s"
//
// All nodes share this machine with the load generator, so separate machines are faster.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

var (
	bin    = flag.String("bin", "bin/rlstore", "the rlstore `program`")
	parent = flag.String("dir", os.TempDir(), "`directory` for the nodes' temporary data")
	parts  = flag.String("parts", "", "comma-separated `list` of what to measure: nodes, buckets or aged")

	buckets  = flag.Int("buckets", 10_000_000, "`number` of buckets")
	shards   = flag.Int("shards", 3, "`number` of shards")
	duration = flag.Duration("load", 90*time.Second, "`duration` of the load")

	overrides = flag.Int("overrides", 0, "give this `number` of keys an override, and measure changes of them instead")
	changes   = flag.Int("changes", 200, "with -overrides: `number` of changes per second")
)

// policy's buckets don't refill during the run, so nodes don't drop them.
var policy = api.Policy{
	Name:   "scale",
	Limits: []api.Limit{{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 1_000_000}},
}

const callers, batch = 8, 5000

func main() {
	log.SetFlags(0)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	byDefault := "nodes"
	flag.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"buckets", "shards", "load", "overrides", "changes"}, f.Name) {
			byDefault = "buckets"
		}
	})
	selected := map[string]bool{}
	for part := range strings.SplitSeq(cmp.Or(*parts, byDefault), ",") {
		if !slices.Contains([]string{"nodes", "buckets", "aged"}, part) {
			return fmt.Errorf("-parts has %q; use nodes, buckets or aged", part)
		}
		selected[part] = true
	}
	if *spreadKeys < 1000 || *window <= 0 {
		return errors.New("-keys must be at least 1000, and -window must be positive")
	}
	var err error
	measure := func(wanted bool, shards int, f func(context.Context, process.Cluster, *client.Client) error) {
		if wanted && err == nil {
			err = withCluster(ctx, shards, f)
		}
	}
	measure(selected["nodes"], spreadShards, new(growth).measure)
	if selected["aged"] && err == nil {
		err = measureAged(ctx)
	}
	measure(selected["buckets"], *shards, measureBuckets)
	return err
}

// withCluster calls f with three new nodes.
func withCluster(ctx context.Context, shards int, f func(context.Context, process.Cluster, *client.Client) error) error {
	dir, err := os.MkdirTemp(*parent, "rlstore-scale-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes := process.NewCluster(*bin, dir, 3, fmt.Sprint("--shards=", shards))
	if err := nodes.Start(ctx); err != nil {
		return err
	}
	defer nodes.Kill()
	c, err := client.New(nodes.URLs(), client.WithTimeout(time.Minute))
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, nodes, c)
}

func measureBuckets(ctx context.Context, nodes process.Cluster, c *client.Client) error {
	type step struct {
		name string
		run  func() error
	}
	steps := []step{
		{"fill", func() error { return fill(ctx, c, policy, *buckets) }},
		{"load", func() error { return measureLoad(ctx, c) }},
		{"restart one node", func() error { return restart(ctx, nodes[0]) }},
		{"kill and start all nodes", func() error { nodes.Kill(); return nodes.Start(ctx) }},
	}
	if *overrides > 0 {
		steps = []step{
			steps[0],
			{"load overrides", func() error { return loadOverrides(ctx, c) }},
			{"take", func() error { return measureTakes(ctx, c) }},
			{"take while overrides change", func() error { return measureChanges(ctx, c) }},
			{"back up and restore", func() error { return backUpAndRestore(ctx, c) }},
			{"kill and start all nodes", func() error { nodes.Kill(); return nodes.Start(ctx) }},
			{"list overrides", func() error { return listOverrides(ctx, c) }},
		}
	}
	for _, step := range steps {
		fmt.Println(step.name)
		start := time.Now()
		if err := cmp.Or(step.run(), ctx.Err()); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("  took %v\n", time.Since(start).Round(10*time.Millisecond))
		for _, n := range nodes {
			if err := printUsage(n); err != nil {
				return err
			}
		}
	}
	return nil
}

// fill creates the policy and the buckets, by taking one token from each.
func fill(ctx context.Context, c *client.Client, policy api.Policy, buckets int) error {
	if _, err := c.PutPolicy(ctx, policy); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(callers)
	for from := 0; from < buckets && ctx.Err() == nil; from += batch {
		g.Go(func() error {
			requests := make([]client.Request, min(batch, buckets-from))
			for i := range requests {
				requests[i] = client.Request{Policy: policy.Name, Key: loadgen.Key(from + i), Cost: 1}
			}
			return takeAll(ctx, c, requests)
		})
	}
	return g.Wait()
}

func takeAll(ctx context.Context, c *client.Client, requests []client.Request) error {
	results, err := c.TakeBatch(ctx, requests)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

// measureLoad takes from random buckets as fast as it can, which makes the nodes write snapshots.
func measureLoad(ctx context.Context, c *client.Client) error {
	r, err := loadgen.Run(ctx, c, loadgen.Config{
		Policy: policy.Name, Keys: *buckets, Distribution: loadgen.Uniform,
		Concurrency: callers, Batch: batch, Cost: 1, Duration: *duration,
	}, nil)
	if err != nil {
		return err
	}
	fmt.Printf("  %.0f takes/s; batches of %d: p50 %g ms, p99 %g ms, max %g ms\n",
		r.TakesPerSecond, batch, r.Latency.P50, r.Latency.P99, r.Latency.Max)
	return r.LastError
}

func restart(ctx context.Context, n *process.Node) error {
	if err := errors.Join(n.Proc.Signal(syscall.SIGTERM), n.Proc.Err(), n.Start()); err != nil {
		return err
	}
	return n.WaitReady(ctx)
}

// memoryOf returns the sizes in a process's /proc/PID/status.
func memoryOf(p *process.Process) (mib map[string]int, _ error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	mib = map[string]int{}
	for line := range strings.Lines(string(status)) {
		if f := strings.Fields(line); len(f) == 3 {
			kib, _ := strconv.Atoi(f[1])
			mib[f[0]] = kib >> 10
		}
	}
	return mib, err
}

// printUsage prints a node's resident memory, and how many snapshots it has written so far.
func printUsage(n *process.Node) error {
	mib, err := memoryOf(n.Proc)
	if err != nil {
		return err
	}
	snapshots := strings.Count(n.Log.Since(0), `msg="snapshot taken"`)
	fmt.Printf("  %s uses %d MiB (heap %d, mapped files %d, maximum %d); snapshots so far: %d\n", n.ID,
		mib["VmRSS:"], mib["RssAnon:"], mib["RssFile:"], mib["VmHWM:"], snapshots)
	return nil
}
