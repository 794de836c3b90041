package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// measurePowerCuts copies the device of a node under load in each round, and fails if the copy lacks an entry that was
// confirmed. The node is alone, so that no other can make up for it. Each round restarts it, so it reopens a file.
func (r *run) measurePowerCuts(ctx context.Context, out io.Writer) error {
	r.fileSystem = cmp.Or(r.fileSystem, "ext4")
	v, err := r.mountVolume(ctx, r.fileSystem)
	if err != nil {
		return err
	}
	defer v.unmount()
	nodes := process.NewCluster(r.rlstore, v.dir, 1, "--shards=1")
	nodes[0].Log = process.Log(filepath.Join(r.lab.dir, "node.log"))
	defer nodes.Kill()
	image := filepath.Join(r.lab.dir, "copy.img")
	for round := range r.rounds {
		if err := nodes.Start(ctx); err != nil {
			return err
		}
		size := []int{1, 20, batch}[round%3] // the largest fill a file with a few entries
		confirmed, errCopy := copyUnderLoad(ctx, v, nodes[0], size, image)
		nodes.Kill()
		found, err := r.lastEntryIn(ctx, image, filepath.Base(nodes[0].Dir))
		if err := errors.Join(errCopy, err); err != nil {
			return err
		}
		fmt.Fprintf(out, "batches of %d: entry %d was confirmed, and the copy ends with %d\n", size, confirmed, found)
		if found < confirmed {
			return errors.New("a power cut would have lost takes")
		}
	}
	return nil
}

// copyUnderLoad copies the device at a random moment, and returns the last entry that was confirmed before.
func copyUnderLoad(ctx context.Context, v *volume, n *process.Node, size int, image string) (uint64, error) {
	c, err := client.New([]string{n.URL()}, client.WithTimeout(time.Minute))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := putPolicies(ctx, c, ""); err != nil {
		return 0, err
	}
	requests := make([]client.Request, size)
	for i := range requests {
		requests[i] = client.Request{Policy: mainPolicy, Key: fmt.Sprint(strings.Repeat("k", 100), i), Cost: 1}
	}
	var last atomic.Uint64
	var isDone atomic.Bool
	var load errgroup.Group
	load.Go(func() error {
		for !isDone.Load() {
			results, err := c.TakeBatch(ctx, requests)
			if err != nil {
				return err
			}
			last.Store(results[size-1].Commit.Index)
		}
		return nil
	})
	errLoad := eventually(ctx, "the first take", func() bool { return last.Load() > 0 })
	_ = backoff.Sleep(ctx, rand.N(time.Second))
	confirmed := last.Load()
	errCopy := v.copyTo(image)
	isDone.Store(true)
	return confirmed, errors.Join(errLoad, errCopy, load.Wait())
}

// lastEntryIn mounts an image, opens the log of shard 1 as a node would, and checks each entry.
func (r *run) lastEntryIn(ctx context.Context, image, dataDir string) (uint64, error) {
	defer os.Remove(image)
	mount, err := r.newDir("copy")
	if err != nil {
		return 0, err
	}
	options := map[string]string{"ext4": "loop", "xfs": "loop,nouuid"}[r.fileSystem]
	if _, err := output(ctx, "mount", "-o", options, image, mount); err != nil {
		return 0, err
	}
	defer output(context.WithoutCancel(ctx), "umount", mount)
	dir, err := disk.Open(filepath.Join(mount, dataDir))
	if err != nil {
		return 0, err
	}
	defer dir.Close()
	log, err := dir.OpenLog(1, false)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	first, errFirst := log.FirstIndex()
	last, err := log.LastIndex()
	for i := first; i <= last && err == nil; i++ {
		err = log.GetLog(i, new(raft.Log))
	}
	return last, errors.Join(errFirst, err)
}
