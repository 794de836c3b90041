package main

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// trio is a store with three nodes, in which we cause faults. Nodes are numbered from 0.
type trio interface {
	// nodes returns the nodes, even before start. Each keeps its data in its Dir, and its log elsewhere.
	nodes() process.Cluster
	// start starts all nodes, and waits until the store is at rest.
	start(ctx context.Context) error
	// close kills all processes, even after start has failed.
	close()

	// leaders returns a function that says which node leads a key at the time of this call.
	leaders(ctx context.Context) (func(key string) int, error)
	// shutDown stops a node as an operator would.
	shutDown(ctx context.Context, node int) error
	// revive starts a node that has ended, and waits until it is ready.
	revive(ctx context.Context, node int) error

	// take adds one to a key's count, through the given node if callers can choose one.
	take(ctx context.Context, node int, key string) error
	count(ctx context.Context, node int, key string) (int64, error)
}

// snapshotter is a trio that writes all its keys to disk from time to time.
type snapshotter interface {
	// prepareSnapshot stores a number of keys.
	prepareSnapshot(ctx context.Context, keys int) error
	// snapshot makes all nodes write a snapshot, and waits for them.
	snapshot(ctx context.Context) error
}

// splitter is a trio with shards.
type splitter interface {
	// fill stores a number of keys.
	fill(ctx context.Context, keys int) error
	// split halves one shard, and waits for that.
	split(ctx context.Context) error
}

// newNodes returns three nodes of another program than rlstore. They have no arguments yet.
func newNodes(program, root string) (c process.Cluster) {
	for i := range 3 {
		id := fmt.Sprint("n", i+1)
		dir := filepath.Join(root, id)
		c = append(c, &process.Node{ID: id, Bin: program, Dir: dir, Log: process.Log(dir + ".log")})
	}
	return c
}

// terminate sends SIGTERM, and waits until the node has ended.
func terminate(ctx context.Context, n *process.Node) error {
	if err := n.Proc.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-n.Proc.Ended():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("node %s has not stopped: %w", n.ID, ctx.Err())
	}
}
