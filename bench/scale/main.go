// Command scale measures a cluster with millions of buckets, and an idle one with many shards. It prints how much
// memory and processor time they use, how long takes wait during snapshots, and how long a restart takes.
//
//	make scale
//	go run ./bench/scale -buckets 10000000 -idle 0
//	go run ./bench/scale -buckets 0 -idle-shards 16
//
// It starts three nodes with default settings on this machine. They share it with the load generator, so separate
// machines are faster.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

type options struct {
	bin        string
	dir        string
	buckets    int
	shards     int
	load       time.Duration
	idleShards int
	idle       time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/rlstore", "the rlstore `program`")
	flag.StringVar(&o.dir, "dir", "", "`directory` for the nodes' data; the default is a temporary one")
	flag.IntVar(&o.buckets, "buckets", 10_000_000, "`number` of buckets; 0 skips the full cluster")
	flag.IntVar(&o.shards, "shards", 3, "`number` of shards of the full cluster")
	flag.DurationVar(&o.load, "load", 90*time.Second,
		"maximum `duration` of the load; it ends earlier if all shards have written a snapshot")
	flag.IntVar(&o.idleShards, "idle-shards", 16, "`number` of shards of the idle cluster")
	flag.DurationVar(&o.idle, "idle", time.Minute, "`duration` of the idle measurement; 0 skips it")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "rlstore-scale-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	}
	if o.buckets > 0 {
		if err := measureFull(ctx, o); err != nil {
			return err
		}
	}
	if o.idle > 0 {
		return measureIdle(ctx, o)
	}
	return nil
}

type cluster struct{ nodes process.Cluster }

// startCluster starts three new nodes in dir and waits until they are ready.
func startCluster(ctx context.Context, bin, dir string, shards int) (*cluster, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	nodes := process.NewCluster(bin, dir, 3, fmt.Sprint("--shards=", shards))
	return &cluster{nodes}, nodes.Start(ctx)
}

// measureIdle measures the processor time of an idle cluster.
func measureIdle(ctx context.Context, o options) error {
	c, err := startCluster(ctx, o.bin, filepath.Join(o.dir, "idle"), o.idleShards)
	if err != nil {
		return err
	}
	defer c.nodes.Kill()
	// Each node moves at most one leader every two seconds until they are balanced.
	settle := 10*time.Second + time.Duration(o.idleShards)*time.Second/2
	fmt.Printf("idle      %d shards on three nodes; waiting %v until the leaders are balanced\n", o.idleShards, settle)
	if err := pause(ctx, settle); err != nil {
		return err
	}
	before, err := c.cpuTime()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := pause(ctx, o.idle); err != nil {
		return err
	}
	after, err := c.cpuTime()
	if err != nil {
		return err
	}
	share := float64(after-before) / float64(time.Since(start))
	fmt.Printf("idle      all three nodes together used %.2f %% of one core over %v\n", 100*share, o.idle)
	return c.printMemory("idle")
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
