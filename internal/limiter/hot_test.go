package limiter

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// addAutoPolicy adds a policy in mode auto.
func (c *fakeCluster) addAutoPolicy(t *testing.T) {
	p, errs := policy.Parse([]byte("limits: [{rate: 1, per: 1h, burst: 1000000}]\nmode: auto\nlease_ttl: 1s\nhot_keys: [named]"), "auto")
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	for _, n := range c.nodes {
		n.sets["auto"] = policy.Resolve(&p)
	}
}

// takeRepeatedly sends takes of a key, a millisecond apart, and counts them by who decided.
func (n *fakeNode) takeRepeatedly(t *testing.T, key string, times int) map[wire.Source]int {
	t.Helper()
	bySource := map[wire.Source]int{}
	for range times {
		res, source, err := n.doOne(t, take("auto", key))
		if err != nil || res.Status != wire.StatusAllowed {
			t.Fatalf("got %+v, error %v; want the take allowed", res, err)
		}
		bySource[source]++
		time.Sleep(time.Millisecond)
	}
	return bySource
}

func TestHotKeysAreLeasedUntilTheyCoolDown(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addAutoPolicy(t)
		leader, other := c.nodes["n1"], c.nodes["n2"]
		k := keyIn(1, 0)
		if bySource := leader.takeRepeatedly(t, k, 2*hotTakes); bySource[wire.FromStore] != 2*hotTakes {
			t.Errorf("with an empty queue: takes by source are %v, want all from the store", bySource)
		}
		c.waiting = busyQueue
		leader.takeRepeatedly(t, k, hotTakes+10)
		if bySource := leader.takeRepeatedly(t, k, 100); bySource[wire.FromLease] < 90 {
			t.Errorf("a hot key on the leader: takes by source are %v, want at least 90 leased", bySource)
		}
		// Another node learns it from the leader's answers.
		c.waiting = 0
		if bySource := other.takeRepeatedly(t, k, 100); bySource[wire.FromLease] < 90 {
			t.Errorf("a hot key on a follower: takes by source are %v, want at least 90 leased", bySource)
		}
		if bySource := other.takeRepeatedly(t, keyIn(1, 1), 100); bySource[wire.FromStore] != 100 {
			t.Errorf("a cold key: takes by source are %v, want all from the store", bySource)
		}
		// The key stays hot while it is busy, and cools down when it is idle.
		for range 3 {
			bySource := leader.takeRepeatedly(t, k, int(hotFor/time.Millisecond))
			if bySource[wire.FromLease] < int(hotFor/time.Millisecond)-10 {
				t.Errorf("a key that stays hot: takes by source are %v, want nearly all leased", bySource)
			}
		}
		time.Sleep(2 * hotFor)
		for _, n := range []*fakeNode{leader, other} {
			n.takeRepeatedly(t, k, 1)
			if bySource := n.takeRepeatedly(t, k, 50); bySource[wire.FromStore] != 50 {
				t.Errorf("a key that has cooled down: takes by source are %v, want all from the store", bySource)
			}
		}
		if n := len(leader.hot.keys) + len(other.hot.keys); n != 0 {
			t.Errorf("%d keys are still hot", n)
		}
	})
}

func TestKeysNamedByPolicyAreHotAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addAutoPolicy(t)
		for id, n := range c.nodes {
			if bySource := n.takeRepeatedly(t, "named", 100); bySource[wire.FromLease] < 90 {
				t.Errorf("%s: takes by source are %v, want at least 90 leased", id, bySource)
			}
		}
		// A session learns that the key is leased.
		r, _ := c.nodes["n1"].mustDo(t, inSession(batchOf(take("auto", "named")), 1))
		if r.Sets[0].Mode != wire.ModeLeased || r.Sets[0].Source != wire.FromStore {
			t.Errorf("a session got %+v, want mode leased and the source store", r.Sets[0])
		}
	})
}

func TestNumberOfHotKeysIsLimited(t *testing.T) {
	var h hotKeys
	for i := range 2 * maxHot {
		h.mark(1, bucketID{"p", string(rune('a' + i))})
	}
	if n := len(h.keys); n != maxHot {
		t.Errorf("%d keys are hot, want %d", n, maxHot)
	}
	later, next := 2*int64(hotFor), bucketID{"p", "next"}
	h.mark(later, next)
	if !h.touch(later, next) {
		t.Error("keys that have gone silent leave no room for new ones")
	}
}
