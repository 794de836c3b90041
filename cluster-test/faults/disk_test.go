//go:build check

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
)

// fillDisk fills a node's disk. The node may end, and sometimes starts again while the disk is still full.
func (n *nemesis) fillDisk(nodes []*process.Node, d time.Duration) {
	node := nodes[0]
	filler, err := os.Create(filepath.Join(node.Dir, "filler"))
	for err == nil {
		_, err = filler.Write(make([]byte, 1<<20)) // the last write is partial
	}
	if !errors.Is(err, syscall.ENOSPC) {
		n.report(err)
		return
	}
	time.Sleep(d / 2)
	if n.rng.IntN(2) == 0 && !node.Proc.Running() {
		n.journal.Started(node.HTTP)
		n.report(node.Start())
	}
	time.Sleep(d / 2)
	n.report(errors.Join(filler.Close(), os.Remove(filler.Name())))
	// If a write has failed, the node is about to end. Otherwise it continues, and we can't tell which.
	if !node.Proc.EndsWithin(time.Second) {
		node.Proc.Kill()
	}
}

// flipBit damages a file of a stopped node. It returns only when the node has repaired itself, so that a majority
// is always intact.
func (n *nemesis) flipBit(nodes []*process.Node, d time.Duration) {
	node := nodes[0]
	n.kill(nodes[:1], d)
	patterns := []string{"wal/*.wal", "votes.db", "wal/segments.json", "snapshots/*/state.bin", "snapshots/*/meta.json"}
	files, _ := filepath.Glob(filepath.Join(node.Dir, "groups/*", patterns[n.rng.IntN(len(patterns))]))
	if len(files) == 0 { // there is no snapshot yet
		files, _ = filepath.Glob(filepath.Join(node.Dir, "groups/*", patterns[0]))
	}
	n.report(n.flipBitIn(files[n.rng.IntN(len(files))]))
	n.start()
	repaired := func(ctx context.Context) error { return n.votesEverywhere(ctx, node) }
	if err := node.Proc.WaitFor(n.t.Context(), timeout, repaired); err != nil {
		n.t.Errorf("%s did not repair itself: %v\n%s", node.ID, err, node.Log.Tail(0, 40))
	}
	n.report(os.RemoveAll(filepath.Join(node.Dir, "damaged"))) // as an operator does
}

func (n *nemesis) flipBitIn(file string) error {
	content, err := os.ReadFile(file)
	var used []int // most of a log file is unused and has zeros
	for i, b := range content {
		if b != 0 {
			used = append(used, i)
		}
	}
	if len(used) == 0 {
		return err
	}
	at, bit := used[n.rng.IntN(len(used))], n.rng.IntN(8)
	n.logf("bit %d of byte %d flips in %s", bit, at, file)
	content[at] ^= 1 << bit
	return os.WriteFile(file, content, 0o600)
}

// votesEverywhere returns an error unless a node says that it is a voter of every group.
func (c *cluster) votesEverywhere(ctx context.Context, n *process.Node) error {
	s, err := status(ctx, n)
	if err != nil || len(s.Shards) != c.shards+1 {
		return fmt.Errorf("it knows %d groups: %w", len(s.Shards), err)
	}
	isItsVote := func(m api.MemberStatus) bool { return m.ID == n.ID && m.Voter && !m.Repairing }
	for _, g := range s.Shards {
		if !slices.ContainsFunc(g.Members, isItsVote) {
			return fmt.Errorf("it is not a voter of group %d", g.ID)
		}
	}
	return nil
}
