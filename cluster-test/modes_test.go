//go:build check

package clustertest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// tally counts allowed takes by source, and denied takes.
type tally struct {
	mu       sync.Mutex
	bySource map[string]int64
	denied   int64
}

func (ta *tally) add(d *api.Decision) {
	ta.mu.Lock()
	defer ta.mu.Unlock()
	if ta.bySource == nil {
		ta.bySource = map[string]int64{}
	}
	if d.Allowed {
		ta.bySource[d.Source]++
	} else {
		ta.denied++
	}
}

func (ta *tally) allowed() (n int64) {
	ta.mu.Lock()
	defer ta.mu.Unlock()
	for _, k := range ta.bySource {
		n += k
	}
	return n
}

// takeThroughAll sends takes of one key through all nodes at the same time. It returns how many of
// them have an unknown outcome.
func (c *cluster) takeThroughAll(t *testing.T, policy, key string, takes int64, sum *tally) int64 {
	t.Helper()
	var sent, unknown atomic.Int64
	startCallers(t, 5*len(c.nodes), func(i int) error {
		n := c.nodes[i%len(c.nodes)]
		for sent.Add(1) <= takes {
			d, err := n.take(api.TakeRequest{Policy: policy, Key: key})
			if err != nil { // on a slow machine, the shard can lose its leader
				if p := api.AsProblem(err); !p.Retryable {
					return err
				} else if p.Outcome != api.NotApplied {
					unknown.Add(1)
				}
				continue
			}
			sum.add(&d)
		}
		return nil
	})()
	return unknown.Load()
}

// The nodes return what they don't spend, so in the end callers get the whole burst.
func TestLeasesOfThreeNodesAdmitExactlyTheBurst(t *testing.T) {
	c := sharedCluster(t)
	const burst = 4000
	name := unique("leased")
	c.nodes[0].putPolicy(t, api.Policy{
		Name: name, Mode: "leased", LeaseTTL: api.Duration(time.Second), Limits: oneBucket(1, year, burst),
	})
	var sum tally
	unknown := c.takeThroughAll(t, name, "k", burst*3/2, &sum)
	t.Logf("allowed by source: %v; denied %d, unknown %d", sum.bySource, sum.denied, unknown)
	if sum.allowed() > burst {
		t.Fatalf("%d takes were allowed, want at most %d", sum.allowed(), burst)
	}
	if sum.bySource["lease"] == 0 {
		t.Errorf("allowed by source: %v; want some from leases", sum.bySource)
	}
	testutil.EventuallyOK(t, "the last token is spent", func() error {
		for _, n := range c.nodes {
			d, err := n.take(api.TakeRequest{Policy: name, Key: "k"})
			if err != nil {
				return err
			}
			sum.add(&d)
		}
		if got := sum.allowed(); got > burst {
			t.Fatalf("%d takes were allowed, want at most %d", got, burst)
		} else if got < burst-unknown {
			return fmt.Errorf("%d takes were allowed", got)
		}
		return nil
	})
}

// Other nodes get the tokens back when the leases expire.
func TestLeasesOfADeadNodeExpire(t *testing.T) {
	c := sharedCluster(t)
	const burst, ttl = 1000, 2 * time.Second // the bucket refills within a second
	name := unique("dead")
	c.nodes[0].putPolicy(t, api.Policy{
		Name: name, Mode: "leased", LeaseTTL: api.Duration(ttl), Limits: oneBucket(burst, time.Second, burst),
	})
	leader := c.leaderOf(t, "k")
	holder, other := c.others(leader)[0], c.others(leader)[1]
	testutil.EventuallyOK(t, "a node holds a lease", func() error {
		for range 50 {
			d, err := holder.take(api.TakeRequest{Policy: name, Key: "k"})
			if err != nil {
				return err
			}
			if d.Source == "lease" && d.Allowed {
				return nil
			}
		}
		return errors.New("no take was allowed from a lease")
	})
	holder.kill()
	first := other.mustPeek(t, name, "k")
	refilledAt := first.Commit.TimeNS + uint64((ttl + time.Second).Nanoseconds())
	testutil.EventuallyOK(t, "the dead node's leases expire", func() error {
		s := other.mustPeek(t, name, "k")
		switch {
		case s.Commit.TimeNS > refilledAt && s.Remaining < burst:
			t.Fatalf("%v after the node died, %d tokens are left, want %d",
				time.Duration(s.Commit.TimeNS-first.Commit.TimeNS), s.Remaining, burst)
		case s.Commit.TimeNS <= refilledAt:
			return errors.New("their time is not up yet")
		}
		return nil
	})
	holder.startAndWait(t)
}

// Other nodes get the unspent tokens at once, not when the leases expire an hour later.
func TestAStoppingNodeReturnsItsLeases(t *testing.T) {
	c := sharedCluster(t)
	const burst = 10_000
	name := unique("stops")
	c.nodes[0].putPolicy(t, api.Policy{
		Name: name, Mode: "leased", LeaseTTL: api.Duration(time.Hour), Limits: oneBucket(1, year, burst),
	})
	holder := c.nodes[2]
	var sum tally
	unknown := int64(0)
	testutil.EventuallyOK(t, "a node holds a lease", func() error {
		for range 50 {
			d, err := holder.take(api.TakeRequest{Policy: name, Key: "k"})
			if err != nil {
				unknown++
				return err
			}
			sum.add(&d)
		}
		if sum.bySource["lease"] == 0 {
			return errors.New("no take was allowed from a lease")
		}
		return nil
	})
	holder.terminate(t)
	unspent := burst - sum.allowed()
	testutil.Between(t, "tokens left", c.nodes[0].mustPeek(t, name, "k").Remaining, unspent-unknown, unspent)
	holder.startAndWait(t)
}

// In mode auto, nodes lease a key when its takes have to queue.
func TestAHotKeyIsLeasedAutomatically(t *testing.T) {
	c := sharedCluster(t)
	const burst = 10_000_000
	name := unique("auto")
	c.nodes[0].putPolicy(t, api.Policy{Name: name, Mode: "auto", Limits: oneBucket(1, year, burst)})
	if d := c.nodes[0].mustTake(t, api.TakeRequest{Policy: name, Key: "k"}); d.Mode != "strict" || d.Source != "store" {
		t.Fatalf("a quiet key: got %+v, want a strict decision from the store", d)
	}
	var hot atomic.Int64 // nodes with a lease
	leases := make([]atomic.Bool, len(c.nodes))
	deadline := time.Now().Add(waitTimeout)
	startCallers(t, 64*len(c.nodes), func(i int) error {
		at := i % len(c.nodes)
		for hot.Load() < int64(len(c.nodes)) {
			d, err := c.nodes[at].take(api.TakeRequest{Policy: name, Key: "k"})
			switch {
			case err != nil && !api.AsProblem(err).Retryable:
				return err
			case err == nil && d.Mode == "leased" && d.Source == "lease" && !leases[at].Swap(true):
				hot.Add(1)
			case time.Now().After(deadline):
				return fmt.Errorf("only %d nodes lease the key", hot.Load())
			}
		}
		return nil
	})()
}

// Each node spends its own bucket. A metric says how many tokens were spent beyond the burst.
func TestSoftBucketsOfThreeNodesStayWithinTheirBound(t *testing.T) {
	c := sharedCluster(t)
	const burst = 500
	name := unique("soft")
	c.nodes[0].putPolicy(t, api.Policy{
		Name: name, Limits: oneBucket(1, 24*time.Hour, burst),
		Mode: "soft", SyncInterval: api.Duration(300 * time.Millisecond),
	})
	var sum tally
	if unknown := c.takeThroughAll(t, name, "k", 4*burst, &sum); unknown > 0 {
		t.Fatalf("%d takes have an unknown outcome, but soft buckets decide if the store doesn't", unknown)
	}
	allowed := sum.allowed()
	t.Logf("allowed by source: %v; denied %d", sum.bySource, sum.denied)
	if bound := int64(3*burst + 2); allowed > bound || sum.bySource["soft"] < burst/2 {
		t.Fatalf("allowed by source: %v; want at most %d, mostly soft", sum.bySource, bound)
	}
	testutil.EventuallyOK(t, "the metrics are right", func() error {
		var all []map[string]float64
		for _, n := range c.nodes { // only the shard's leader has these metrics
			m := map[string]float64{}
			for _, metric := range []string{"instances", "bound_tokens", "overshoot_tokens"} {
				m[metric], _ = n.metric(fmt.Sprintf("rlstore_soft_%s{policy=%q}", metric, name))
			}
			all = append(all, m)
			if m["instances"] == 3 && m["bound_tokens"] >= 2*burst &&
				m["overshoot_tokens"] == float64(allowed-burst) {
				return nil
			}
		}
		return fmt.Errorf("they are %v", all)
	})
	for _, n := range c.nodes {
		if d := n.mustTake(t, api.TakeRequest{Policy: name, Key: "k"}); d.Allowed {
			t.Errorf("%s allowed a take from an overdrawn bucket: %+v", n.ID, d)
		}
	}
}
