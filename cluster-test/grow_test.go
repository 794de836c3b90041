//go:build check

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAClusterGrowsAndShrinksUnderLoad(t *testing.T) {
	t.Parallel()
	zones := map[string]string{"n1": "a", "n2": "b", "n3": "c", "n4": "a", "n5": "b", "n6": "c"}
	c := startCluster(t, func(n *node) { n.Args = append(n.Args, "--shards=1", "--zone="+zones[n.ID]) })
	n1, keys := c.nodes[0], keysAcross(8) // n1 is never stopped
	testutil.Must(t, n1.callWithRetry("PUT", "/v1/cluster/settings", map[string]string{"replication_factor": "3"}, nil))
	c.waitAtRest(t, 1)
	wantHoldsKept := makeHolds(t, n1, c.client(t), keys)
	l := startBilledLoad(t, c, keys)

	l.step(t, "split into four shards")
	n1.beginSplit(t, 4)
	c.waitAtRest(t, 4)

	l.step(t, "add three nodes")
	for _, id := range []string{"n4", "n5", "n6"} {
		n := newNode(t, c.root, id, "--join="+n1.Raft, "--zone="+zones[id])
		c.nodes = append(c.nodes, n)
		n.start(t)
	}
	for _, n := range c.nodes[3:] {
		n1.approve(t, n.ID)
	}
	c.waitAtRest(t, 4)

	l.stepWithFault(t, "split into eight shards, and kill a node meanwhile", func() {
		var splitting sync.WaitGroup
		defer splitting.Wait()
		splitting.Go(func() { _ = n1.callWithRetry("POST", "/v1/cluster/split", api.SplitRequest{To: 8}, nil) })
		n1.waitForStatus(t, "the first split is done", func(s api.Cluster) bool { return s.SlotMap.Version > 4 })
		c.node("n2").kill()
		n1.waitForStatus(t, "all splits are done", func(s api.Cluster) bool { return s.SlotMap.Version == 8 })
		c.startAll(t)
		c.waitAtRest(t, 8)
	})

	l.stepWithFault(t, "lose a zone, and replace one of its nodes", func() {
		wiped := c.node("n6")
		c.node("n3").kill()
		wiped.kill()
		l.awaitRounds(t)
		c.node("n3").startAndWait(t)
		testutil.Must(t, os.RemoveAll(wiped.Dir))
		wiped.start(t)
		l.replacing.Add(1)
		testutil.EventuallyOK(t, "the node is replaced", func() error {
			return n1.call("POST", "/v1/cluster/members/n6/replace", nil, nil)
		})
		wiped.waitReady(t)
		c.waitAtRest(t, 8)
		l.replacing.Add(1)
	})

	l.step(t, "remove a node from each zone")
	var removals errgroup.Group
	for _, id := range []string{"n2", "n3", "n4"} {
		gone := c.node(id)
		t.Cleanup(gone.kill)
		c.nodes = c.others(gone)
		removals.Go(func() error {
			_, err := n1.remove(id)
			return errors.Join(err, gone.Proc.Signal(syscall.SIGTERM), gone.Proc.Err())
		})
	}
	testutil.Must(t, removals.Wait())
	c.waitAtRest(t, 8)

	l.step(t, "compare the bills")
	l.finish(t, c.node("n6"))
	wantHoldsKept()
}

// billedLimits record usage, and never deny.
var billedLimits = []api.Limit{{Algorithm: api.AlgorithmFixedWindow, Rate: 1e9, Per: api.Month, Keep: 2}}

// makeHolds gives each key a reservation, a permit and a block. It returns a function that checks and ends them.
func makeHolds(t *testing.T, n *node, cl *client.Client, keys []string) (wantKept func()) {
	ctx, hour := t.Context(), client.TTL(time.Hour)
	n.putHundred(t, "reserved", false)
	n.putPolicy(t, api.Policy{Name: "jobs", Limits: []api.Limit{{Algorithm: "concurrency", Max: 1}}})
	n.putPolicy(t, api.Policy{
		Name: "blocked", Limits: oneBucket(1, year, 3), BlockFor: []api.Duration{api.Duration(time.Hour)},
	})
	acquire := func(key string, want bool) *client.Permit {
		p, err := cl.Acquire(ctx, "jobs", key, hour)
		testutil.Must(t, err)
		testutil.Equal(t, "a permit for "+key+" is allowed", p.Allowed, want)
		return p
	}
	take := func(key string, cost int64, want bool) {
		d := n.mustTake(t, api.TakeRequest{Policy: "blocked", Key: key, Cost: &cost})
		testutil.Equal(t, fmt.Sprintf("a take of %d from %s is allowed", cost, key), d.Allowed, want)
	}
	var reservations []*client.Reservation
	var permits []*client.Permit
	for _, key := range keys {
		r, err := cl.Reserve(ctx, "reserved", key, 30, hour)
		testutil.Must(t, err)
		reservations, permits = append(reservations, r), append(permits, acquire(key, true))
		take(key, 2, true)
		take(key, 2, false)
	}
	return func() {
		for i, key := range keys {
			_, err := reservations[i].Commit(ctx, 20)
			testutil.Must(t, err)
			n.wantLeft(t, "reserved", key, 80)
			acquire(key, false)
			testutil.Must(t, permits[i].Release(ctx))
			acquire(key, true)
			take(key, 1, false) // only the block denies this
		}
	}
}

// billedLoad has a caller for each kind of request, with a policy of its own. Any error fails the test.
type billedLoad struct {
	client *client.Client
	stop   func()
	rounds []*atomic.Int64 // of each caller

	// These count up at the start and at the end of a period.
	faults    atomic.Int64 // nodes are killed, so a request over HTTP may have to be repeated
	replacing atomic.Int64 // a node is replaced, so its shards lack its vote

	told map[string]map[string]int64 // tokens, by policy and key; read it after stop
}

// overlaps calls f, and reports whether that overlapped with a period of the counter.
func overlaps(periods *atomic.Int64, f func()) bool {
	before := periods.Load()
	f()
	return before%2 == 1 || periods.Load() != before
}

const poolTokens = 1_000_000

func startBilledLoad(t *testing.T, c *cluster, keys []string) *billedLoad {
	ctx, n, cl := t.Context(), c.nodes[0], c.client(t)
	l := &billedLoad{client: cl, told: map[string]map[string]int64{}}
	running, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	l.stop = func() { stop(); callers.Wait() }
	t.Cleanup(l.stop)
	repeat := func(name string, every time.Duration, round func(key string) error) {
		rounds := new(atomic.Int64)
		l.rounds = append(l.rounds, rounds)
		callers.Go(func() {
			for pace := time.Tick(every); running.Err() == nil; <-pace {
				if err := round(keys[int(rounds.Add(1))%len(keys)]); err != nil && ctx.Err() == nil {
					t.Errorf("%s at %s: %v", name, time.Now().Format(time.StampMilli), err)
				}
			}
		})
	}
	// A round returns the key of each token that it has used.
	bill := func(p api.Policy, round func(key string) ([]string, error)) {
		p.Limits = billedLimits
		n.putPolicy(t, p)
		told := map[string]int64{}
		l.told[p.Name] = told
		repeat(p.Name, 250*time.Millisecond, func(key string) error {
			used, err := round(key)
			for _, key := range used {
				told[key]++
			}
			return err
		})
	}

	bill(api.Policy{Name: "batches"}, func(string) ([]string, error) {
		return keys, allAllowed(cl.TakeBatch(ctx, clientBatch("batches", keys)))
	})
	bill(api.Policy{Name: "json"}, func(string) (_ []string, err error) {
		batch := jsonBatch("json", keys)
		if overlaps(&l.faults, func() { err = n.takeAll(batch) }) && err != nil {
			err = retry(func() error { return n.takeAll(batch) })
		}
		return keys, err
	})
	pool := []api.Limit{{Name: "pool", Rate: 1, Per: api.Duration(year), Burst: poolTokens}}
	bill(api.Policy{Name: "pooled", Pool: pool}, func(string) ([]string, error) {
		return keys, allAllowed(cl.TakeBatch(ctx, clientBatch("pooled", keys), client.Atomic()))
	})
	bill(api.Policy{Name: "commits"}, func(key string) ([]string, error) {
		r, err := cl.Reserve(ctx, "commits", key, 5, client.TTL(time.Hour))
		if err == nil {
			_, err = r.Commit(ctx, 1)
		}
		return []string{key}, err
	})
	bill(api.Policy{Name: "leases", Mode: "leased", LeaseTTL: api.Duration(time.Hour)},
		func(key string) (used []string, _ error) {
			for fromLease := false; !fromLease; {
				d, err := cl.Take(ctx, "leases", key, 1)
				if err != nil {
					return used, err
				}
				if fromLease = d.Source == api.SourceLease; d.Allowed { // a lease may deny early
					used = append(used, key)
				}
			}
			return used, nil
		})
	repeat("the status", 100*time.Millisecond, func(string) (err error) {
		if overlaps(&l.replacing, func() { err = n.checkThreeVoters() }) {
			return nil
		}
		return err
	})
	return l
}

func (n *node) checkThreeVoters() error {
	s, err := n.status()
	for _, shard := range s.Shards {
		voters := slices.DeleteFunc(slices.Clone(shard.Members), func(m api.MemberStatus) bool { return !m.Voter })
		if len(voters) < 3 {
			return fmt.Errorf("shard %d has these members: %+v", shard.ID, shard.Members)
		}
	}
	return err
}

// awaitRounds waits until each caller has begun and ended a round. Then every shard has served.
func (l *billedLoad) awaitRounds(t *testing.T) {
	t.Helper()
	var before []int64
	for _, rounds := range l.rounds {
		before = append(before, rounds.Load())
	}
	for i, rounds := range l.rounds {
		testutil.Eventually(t, "each caller is served", func() bool { return rounds.Load() >= before[i]+2 })
	}
}

func (l *billedLoad) step(t *testing.T, name string) {
	t.Helper()
	l.awaitRounds(t)
	t.Log(time.Now().Format(time.StampMilli), name)
}

func (l *billedLoad) stepWithFault(t *testing.T, name string, f func()) {
	t.Helper()
	l.step(t, name)
	l.faults.Add(1)
	f()
	l.awaitRounds(t)
	l.faults.Add(1)
}

// finish stops the callers, and compares what they were told with the usage that n lists.
func (l *billedLoad) finish(t *testing.T, n *node) {
	t.Helper()
	l.stop()
	testutil.Must(t, l.client.Close()) // it reports its leases
	for policy, told := range l.told {
		rows, listed := n.usage(t, policy), map[string]int64{}
		for row, used := range rows {
			listed[row.key] += used
		}
		testutil.Equal(t, "the usage of "+policy, fmt.Sprint(listed), fmt.Sprint(told))
		if total, _ := rows.sums(); policy == "pooled" {
			n.wantLeft(t, policy, "another key", poolTokens-total)
		}
	}
}
