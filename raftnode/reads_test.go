package raftnode

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/backup"
)

// startWithOutsider returns a cluster of four nodes, in which one node lacks the only shard.
func startWithOutsider(t *testing.T, options ...option) (c *testCluster, outsider int) {
	c = startCluster(t, 3, append(options, func(cfg *Config) { cfg.Shards = 1 })...)
	c.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: testPolicy("p")}})
	c.setFactor("3")
	c.open(3, joining(c.addrs[0]))
	c.awaitRest(0, 1, 1, 1)
	return c, slices.IndexFunc(c.nodes, func(n *Node) bool { return n.groups.Shard(1) == nil })
}

func (c *testCluster) mustSplit(to int) {
	c.t.Helper()
	c.mustChange(catalogfsm.Command{BeginSplit: &catalogfsm.BeginSplit{To: to}})
	testutil.Eventually(c.t, "the split is done", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.CatalogView().Shards() != to })
	})
}

// wantListed fails unless n lists each of so many keys once. It calls midway after each of its steps.
func wantListed(t *testing.T, n *Node, keys int, midway func()) {
	t.Helper()
	var rows []string
	mustSucceed(t, func() error {
		scan, err := n.Reads.ScanUsage(t.Context(), "p", "")
		if rows = nil; err != nil {
			return err
		}
		set, _ := n.CatalogView().LimitSet("p")
		return scan.Read(t.Context(), fsm.UsageQuery{Set: set}, func(more []fsm.Usage) error {
			for _, u := range more {
				rows = append(rows, u.Key)
			}
			midway()
			return nil
		})
	})
	slices.Sort(rows)
	testutil.Equal(t, "rows", len(rows), keys)
	testutil.Equal(t, "different keys", len(slices.Compact(rows)), keys)
}

type hookedWriter struct {
	io.Writer
	before func()
}

func (w hookedWriter) Write(b []byte) (int, error) { w.before(); return w.Writer.Write(b) }

func TestListingsAndBackupsHaveEachKeyOnceWhileShardsForkAndMove(t *testing.T) {
	const keys = 25_000 // more than one page
	c, i := startWithOutsider(t)
	n := c.nodes[i]
	var takes []wire.Op
	for k := range keys {
		takes = append(takes, takeFrom(k, 7)) // a repeated take is denied
	}
	for batch := range slices.Chunk(takes, api.MaxBatch) {
		testutil.EventuallyOK(t, "the takes succeed", func() error {
			_, leader := c.leader(1)
			return <-submit(leader, batch...)
		})
	}
	testutil.Eventually(t, "the node knows the policy's memory", func() bool {
		_, leader := c.leader(1)
		return n.PolicyMemory()["p"] == leader.groups.Shard(1).Machine.PolicyMemory()["p"]
	})
	wantSaved := func(file []byte) {
		t.Helper()
		saved, err := backup.Inspect(bytes.NewReader(file))
		testutil.Must(t, err)
		testutil.Equal(t, "saved buckets", saved.Policies[0].Buckets, keys)
	}
	wantSaved(c.save(i))
	wantListed(t, n, keys, sync.OnceFunc(func() { c.mustSplit(2) }))

	// One shard forks after it was saved, and the other before.
	var file bytes.Buffer
	w := hookedWriter{&file, sync.OnceFunc(func() { c.mustSplit(4) })}
	mustSucceed(t, func() error { file.Reset(); return n.Backups.Save(t.Context(), w, false) })
	wantSaved(file.Bytes())

	c.awaitRest(3, 3, 3, 3)
	c.mustTake(1)
	mustSucceed(t, func() error { return c.restore(t.Context(), file.Bytes(), true) })
	wantListed(t, n, keys, func() {})
}

func TestAStalePeekAsksAnAssignedNodeEvenWithoutALeader(t *testing.T) {
	t.Parallel()
	c, i := startWithOutsider(t)
	n := c.nodes[i]
	c.mustTake(1)
	peek := func(n *Node) (age time.Duration) {
		testutil.Eventually(t, "the peek sees the take", func() bool {
			reply, a, _ := n.Reads.StalePeek(t.Context(), 1, wire.Op{Kind: wire.Peek, Key: keyOf(n, 1), Cost: 1}, testSet)
			r, err := wire.DecodeReply(reply)
			if age = a; err != nil {
				return false
			}
			var res wire.Result
			ok, _ := r.Next(&res)
			return ok && res.Status == wire.StatusState && res.Limits[0].Remaining < 10
		})
		return age
	}
	for _, n := range c.nodes {
		peek(n)
	}
	assignedNodes := slices.Delete([]int{0, 1, 2, 3}, i, i+1)
	c.close(assignedNodes[0])
	c.close(assignedNodes[1])
	survivor := c.nodes[assignedNodes[2]]
	testutil.Eventually(t, "the age grows", func() bool {
		own := peek(survivor)
		return own > time.Second && peek(n) >= own
	})
}

// warningTake is a proposal whose limit warns at the first take.
type warningTake struct{ *proposal }

func (warningTake) Sets() []*policy.Set {
	set := testSet.LimitSet
	set.Limits = slices.Clone(set.Limits)
	set.Limits[0].WarnAt = 10
	return []*policy.Set{policy.NewSet(set)}
}

func TestEachNodeGetsEachWarningOnce(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	counts := map[[2]string]int{} // by node and key
	c, _ := startWithOutsider(t, func(cfg *Config) {
		cfg.OnEvents = func(events []api.Event, _ time.Time) {
			mu.Lock()
			defer mu.Unlock()
			for _, e := range events {
				counts[[2]string{cfg.Name, e.Key}]++
			}
		}
	})
	warn := func(key, wantTotal int) {
		testutil.EventuallyOK(t, "the take succeeds", func() error {
			p := &proposal{done: make(chan error, 1)}
			p.batch.AddPolicy("p")
			p.batch.Add(takeFrom(key, 7))
			_, leader := c.leader(1)
			leader.groups.Submit(1, warningTake{p})
			return <-p.done
		})
		testutil.Eventually(t, "all nodes have the warning", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(counts) == wantTotal
		})
	}
	warn(1, 4)
	c.setFactor(api.ReplicateToAll) // the new replica replays the log
	c.awaitRest(1, 1, 1, 1)
	warn(2, 8)
	c.closeAll()
	for id, n := range counts {
		testutil.Equal(t, fmt.Sprint("the warnings of ", id), n, 1)
	}
}
