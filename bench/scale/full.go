package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

const (
	policyName = "scale"
	// The number of callers and their batch size, while filling and under load.
	fillers, fillBatch = 8, 10_000
	takers, loadBatch  = 8, 5_000
	// probeEvery is the time between the takes whose latency is measured.
	probeEvery = 2 * time.Millisecond
)

// key returns a key of 20 bytes.
func key(i int) string { return fmt.Sprintf("user:%015d", i) }

// measureFull measures a cluster with o.buckets buckets.
func measureFull(ctx context.Context, o options) error {
	c, err := startCluster(ctx, o.bin, filepath.Join(o.dir, "full"), o.shards)
	if err != nil {
		return err
	}
	defer c.nodes.Kill()
	cl, err := client.New(c.nodes.URLs(), client.WithTimeout(time.Minute))
	if err != nil {
		return err
	}
	defer cl.Close()
	// The buckets don't refill during the run, so nodes don't drop them.
	p := api.Policy{
		Name: policyName, Limits: []api.Limit{{Name: "only", Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 1_000_000}},
	}
	if _, err := cl.PutPolicy(ctx, p); err != nil {
		return err
	}

	if err := fill(ctx, cl, o.buckets); err != nil {
		return err
	}
	if err := c.waitBuckets(ctx, o.buckets); err != nil {
		return err
	}
	if err := c.printMemory("filled"); err != nil {
		return err
	}

	if err := measureLoad(ctx, o, c, cl); err != nil {
		return err
	}
	if err := c.printMemory("loaded"); err != nil {
		return err
	}
	if err := pause(ctx, 5*time.Second); err != nil {
		return err
	}
	if err := c.printMemory("quiet"); err != nil {
		return err
	}
	return c.measureRestart(ctx, o.buckets)
}

// fill creates the buckets by taking one token from each.
func fill(ctx context.Context, cl *client.Client, buckets int) error {
	start := time.Now()
	var next atomic.Int64
	err := parallel(fillers, func(int) error {
		for {
			to := int(next.Add(fillBatch))
			from := to - fillBatch
			if from >= buckets {
				return nil
			}
			if err := sendBatch(ctx, cl, min(fillBatch, buckets-from), func(i int) int { return from + i }); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	took := time.Since(start)
	fmt.Printf("fill      %d buckets in %v, %.0f takes/s\n", buckets, took.Round(time.Millisecond), float64(buckets)/took.Seconds())
	return nil
}

// measureLoad takes from random buckets until every shard has written a snapshot, and measures single takes meanwhile.
func measureLoad(ctx context.Context, o options, c *cluster, cl *client.Client) error {
	start := time.Now()
	loadCtx, cancel := context.WithTimeout(ctx, o.load)
	defer cancel()
	var takes atomic.Int64
	before, err := c.snapshotCounts()
	if err != nil {
		return err
	}
	p := prober{snapshots: before}
	err = parallel(takers+1, func(i int) error {
		if i == takers {
			defer cancel()
			return p.run(loadCtx, o, c, cl)
		}
		for loadCtx.Err() == nil {
			if err := sendBatch(loadCtx, cl, loadBatch, func(int) int { return rand.IntN(o.buckets) }); err != nil && loadCtx.Err() == nil {
				return err
			}
			takes.Add(loadBatch)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, n := range c.nodes {
		fmt.Printf("load      %s wrote %d snapshots\n", n.ID, p.snapshots[i]-before[i])
	}
	fmt.Printf("load      %.0f takes/s\n", float64(takes.Load())/time.Since(start).Seconds())
	printLatencies("without a snapshot", p.withoutSnapshot)
	printLatencies("with snapshots", p.duringSnapshot)
	for _, n := range c.nodes {
		apply, err := worstApply(ctx, n)
		if err != nil {
			return err
		}
		fmt.Printf("load      %s applied every entry within %v\n", n.ID, apply)
	}
	return nil
}

// prober measures the latency of single takes.
type prober struct {
	snapshots                       []int // how many each node has written
	withoutSnapshot, duringSnapshot []time.Duration
}

// run sends takes until ctx is done or every node has written a new snapshot per shard.
func (p *prober) run(ctx context.Context, o options, c *cluster, cl *client.Client) error {
	want := slices.Max(p.snapshots) + o.shards
	var window []time.Duration
	windowStart := time.Now()
	for pause(ctx, probeEvery) == nil {
		start := time.Now()
		if _, err := cl.Take(ctx, policyName, key(rand.IntN(o.buckets)), 1); err != nil && ctx.Err() == nil {
			return err
		}
		window = append(window, time.Since(start))
		if time.Since(windowStart) <= 2*time.Second {
			continue
		}

		// A node logs a snapshot when it is complete, so a new one overlapped this window.
		counts, err := c.snapshotCounts()
		if err != nil {
			return err
		}
		if slices.Equal(counts, p.snapshots) {
			p.withoutSnapshot = append(p.withoutSnapshot, window...)
		} else {
			p.duringSnapshot = append(p.duringSnapshot, window...)
		}
		p.snapshots, window, windowStart = counts, nil, time.Now()
		if slices.Min(counts) >= want {
			break
		}
	}
	return nil
}

func printLatencies(what string, d []time.Duration) {
	if len(d) == 0 {
		fmt.Printf("probe     %s: none\n", what)
		return
	}
	slices.Sort(d)
	at := func(q float64) time.Duration { return d[int(q*float64(len(d)-1))].Round(10 * time.Microsecond) }
	fmt.Printf("probe     %s: %d takes, p50 %v, p99 %v, worst %v\n", what, len(d), at(0.5), at(0.99), at(1))
}

// measureRestart measures how long a node, and then all nodes together, need to start again.
func (c *cluster) measureRestart(ctx context.Context, buckets int) error {
	n := c.nodes[len(c.nodes)-1]
	if err := errors.Join(n.Proc.Signal(syscall.SIGTERM), n.Proc.Err()); err != nil {
		return err
	}
	start := time.Now()
	if err := n.Start(); err != nil {
		return err
	}
	if err := n.WaitReady(ctx); err != nil {
		return err
	}
	fmt.Printf("restart   %s was ready after %v\n", n.ID, time.Since(start).Round(10*time.Millisecond))
	if err := c.waitBuckets(ctx, buckets); err != nil {
		return err
	}
	fmt.Printf("restart   %s had all buckets after %v\n", n.ID, time.Since(start).Round(10*time.Millisecond))
	c.nodes.Kill()
	start = time.Now()
	if err := c.nodes.Start(ctx); err != nil {
		return err
	}
	fmt.Printf("restart   all three nodes were killed and were ready after %v\n", time.Since(start).Round(10*time.Millisecond))
	return c.printMemory("restarted")
}

// sendBatch takes a token from each of n buckets.
func sendBatch(ctx context.Context, cl *client.Client, n int, keyIndex func(i int) int) error {
	requests := make([]client.Request, n)
	for i := range requests {
		requests[i] = client.Request{Policy: policyName, Key: key(keyIndex(i)), Cost: 1}
	}
	results, err := cl.TakeBatch(ctx, requests)
	if err != nil {
		return err
	}
	for _, r := range results {
		if r.Err != nil {
			return r.Err
		}
		if !r.Allowed {
			return errors.New("a take of a bucket with plenty was denied")
		}
	}
	return nil
}

// waitBuckets waits until every node has n buckets.
func (c *cluster) waitBuckets(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, node := range c.nodes {
		for {
			got, err := metric(ctx, node, "rlstore_shard_buckets")
			if err == nil && int(got) == n {
				break
			}
			if pause(ctx, 100*time.Millisecond) != nil {
				return fmt.Errorf("node %s has %.0f buckets, want %d: %w", node.ID, got, n, err)
			}
		}
	}
	return nil
}

// parallel runs n calls of f at the same time and returns their errors.
func parallel(n int, f func(i int) error) error {
	var wg sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
