package clustertest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// event is a take and its answer. A take that was sent again under the same request id is one
// event, from the first attempt to the answer.
type event struct {
	policy   string
	key      string
	cost     int64
	called   time.Duration // since the history began
	returned time.Duration

	allowed   bool
	remaining int64
	commit    api.Commit
}

func (e *event) String() string {
	return fmt.Sprintf("take of %d from %s %s at %+v: allowed %v, %d left",
		e.cost, e.policy, e.key, e.commit, e.allowed, e.remaining)
}

// history is what the callers of one test saw. It is safe for concurrent use.
type history struct {
	start time.Time
	// slack is how far cluster time may run ahead of this process's clock. It is 0 unless the
	// test moves the clocks of nodes.
	slack time.Duration

	mu       sync.Mutex // guards the fields below
	events   []*event
	policies map[string]api.Policy
}

func newHistory(policies ...api.Policy) *history {
	h := &history{start: time.Now(), policies: map[string]api.Policy{}}
	for _, p := range policies {
		h.policies[p.Name] = p
	}
	return h
}

func (h *history) now() time.Duration { return time.Since(h.start) }

func (h *history) add(e *event) {
	e.returned = h.now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
}

// takeOverHTTP takes one token through n, without the Go client, and records the answer.
func (h *history) takeOverHTTP(n *node, policy, key string) error {
	called := h.now()
	d, err := n.takeWithRetry(api.TakeRequest{Policy: policy, Key: key})
	if err != nil {
		return err
	}
	h.add(&event{
		policy: d.Policy, key: d.Key, cost: 1, called: called,
		allowed: d.Allowed, remaining: d.Remaining, commit: d.Commit,
	})
	return nil
}

// take takes one token and records the answer. It can't be canceled, because the history must include
// every take that was applied.
func (h *history) take(cl *client.Client, policy, key string) error {
	called := h.now()
	d, err := cl.Take(context.Background(), policy, key, 1)
	if err != nil {
		return fmt.Errorf("take from %s failed after %v: %w", key, h.now()-called, err)
	}
	h.record(called, &d)
	return nil
}

// mustTake calls take repeatedly, and stops the test at the first error.
func (h *history) mustTake(t testing.TB, cl *client.Client, policy, key string, times int) {
	t.Helper()
	for range times {
		if err := h.take(cl, policy, key); err != nil {
			t.Fatal(err)
		}
	}
}

// record records an answer from the Go client.
func (h *history) record(called time.Duration, d *client.Decision) {
	h.add(&event{
		policy: d.Policy, key: d.Key, cost: d.Cost, called: called,
		allowed: d.Allowed, remaining: d.Remaining, commit: d.Commit,
	})
}

// allowed returns how many tokens were taken from a bucket.
func (h *history) allowed(policy, key string) (tokens int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.events {
		if e.allowed && e.policy == policy && e.key == key {
			tokens += e.cost
		}
	}
	return tokens
}

// check sorts the takes by their position in the log, replays them, and returns an error unless:
//
//   - each answer matches the oracle's;
//   - no two takes share a position in a log;
//   - a take that returned before another one was called comes first in the log;
//   - cluster time never goes back, and never advances faster than real time.
//
// The history must include every take that was applied.
func (h *history) check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	shards := map[uint32][]*event{}
	for _, e := range h.events {
		shards[e.commit.Shard] = append(shards[e.commit.Shard], e)
	}
	var errs []string
	for _, events := range shards {
		errs = append(errs, h.checkShard(events)...)
	}
	if len(errs) == 0 {
		return nil
	}
	const most = 20
	n := len(errs)
	if n > most {
		errs = append(errs[:most], "…")
	}
	return fmt.Errorf("%d errors in a history of %d takes:\n%s", n, len(h.events), strings.Join(errs, "\n"))
}

func (h *history) checkShard(events []*event) (errs []string) {
	slices.SortFunc(events, func(a, b *event) int {
		return cmp.Or(cmp.Compare(a.commit.Index, b.commit.Index), cmp.Compare(a.commit.Offset, b.commit.Offset))
	})
	report := func(e *event, format string, args ...any) {
		errs = append(errs, fmt.Sprintf("%v: ", e)+fmt.Sprintf(format, args...))
	}
	buckets := map[[2]string]*oracle{}
	var last, lastCalled *event
	var ahead *event // the event whose cluster time is least ahead of its call
	lead := func(e *event) time.Duration { return time.Duration(e.commit.TimeNS) - e.called }
	for _, e := range events {
		if last != nil {
			if e.commit.Index == last.commit.Index && e.commit.Offset == last.commit.Offset {
				report(e, "another take has the same position: %v", last)
				continue
			}
			if e.commit.TimeNS < last.commit.TimeNS {
				report(e, "cluster time went back after %v", last)
			}
			if e.returned < lastCalled.called {
				report(e, "it returned at %v, before the next one was called at %v, but comes after it in the log: %v",
					e.returned, lastCalled.called, lastCalled)
			}
			if over := time.Duration(e.commit.TimeNS) - e.returned - lead(ahead); over > h.slack {
				report(e, "cluster time ran %v ahead of real time since %v", over, ahead)
			}
		}
		last = e
		if lastCalled == nil || e.called > lastCalled.called {
			lastCalled = e
		}
		if ahead == nil || lead(e) < lead(ahead) {
			ahead = e
		}
		name := [2]string{e.policy, e.key}
		o := buckets[name]
		if o == nil {
			l := h.policies[e.policy].Limits[0]
			o = newOracle(l.Rate, time.Duration(l.Per), l.Burst)
			buckets[name] = o
		}
		o.advance(e.commit.TimeNS)
		if allowed := o.take(e.cost); allowed != e.allowed || o.remaining() != e.remaining {
			report(e, "the oracle says: allowed %v, %d left", allowed, o.remaining())
		}
	}
	return errs
}

// verify fails the test if check finds an error.
func (h *history) verify(t testing.TB) {
	t.Helper()
	if err := h.check(); err != nil {
		t.Error(err)
	}
}

// checkSpent fails the test unless callers got exactly want tokens of a bucket, and every node
// says that the bucket has that many fewer.
func (c *cluster) checkSpent(t testing.TB, h *history, p api.Policy, key string, want int64) {
	t.Helper()
	h.verify(t)
	if got := h.allowed(p.Name, key); got != want {
		t.Errorf("%d tokens of %s %s were taken, want exactly %d", got, p.Name, key, want)
	}
	for _, n := range c.nodes {
		if s := n.mustPeek(t, p.Name, key); s.Remaining != p.Limits[0].Burst-want {
			t.Errorf("%s says that %d tokens of %s %s are left, want %d", n.ID, s.Remaining, p.Name, key, p.Limits[0].Burst-want)
		}
	}
}

// checkCharges checks that each key was charged exactly the tokens that its callers got.
func (c *cluster) checkCharges(t testing.TB, h *history, p api.Policy, keys ...string) {
	t.Helper()
	for _, key := range keys {
		c.checkSpent(t, h, p, key, h.allowed(p.Name, key))
	}
}

func TestTheHistoryCheckFindsWrongAnswers(t *testing.T) {
	policy := api.Policy{Name: "p", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Second), Burst: 3}}}
	// One take of 2 tokens per second: 3-2=1, 1+1-2=0, denied with 1 left, 1+1-2=0.
	correct := func() *history {
		h := newHistory(policy)
		for i, remaining := range []int64{1, 0, 1, 0} {
			at := time.Duration(i+1) * time.Second
			h.events = append(h.events, &event{
				policy: "p", key: "k", cost: 2,
				called: at, returned: at + 10*time.Millisecond,
				allowed: i != 2, remaining: remaining,
				commit: api.Commit{Shard: 1, Index: uint64(10 * i), TimeNS: uint64(at)},
			})
		}
		return h
	}
	if err := correct().check(); err != nil {
		t.Fatalf("a correct history: %v", err)
	}
	for name, change := range map[string]func(h *history){
		"a denied take is allowed":     func(h *history) { h.events[2].allowed = true },
		"an allowed take is denied":    func(h *history) { h.events[3].allowed = false },
		"remaining is wrong":           func(h *history) { h.events[1].remaining++ },
		"a charge is missing":          func(h *history) { h.events = h.events[1:] },
		"a charge happened twice":      func(h *history) { h.events[2].allowed, h.events[2].remaining = true, 0 },
		"a position is used twice":     func(h *history) { h.events[2].commit = h.events[1].commit },
		"the log is not in real order": func(h *history) { h.events[2].returned = h.events[0].called - 1 },
		"cluster time goes back":       func(h *history) { h.events[3].commit.TimeNS = h.events[2].commit.TimeNS - 1 },
		"cluster time runs ahead":      func(h *history) { h.events[3].commit.TimeNS += uint64(20 * time.Millisecond) },
	} {
		h := correct()
		change(h)
		if h.check() == nil {
			t.Errorf("check does not notice that %s", name)
		}
	}
}
