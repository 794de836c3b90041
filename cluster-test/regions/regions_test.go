//go:build check

package regions

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Together, the six edges ask for 72 tokens a second of each limit, so all limits deny.
const (
	demand       = 12 // takes per second, edge and policy
	bucketRate   = 30 // per second; also the burst
	window       = 2 * time.Second
	windowQuota  = 60
	monthlyQuota = 500             // runs out during the faults
	leaseTTL     = 4 * time.Second // a slow machine can still use a lease, and those of killed edges expire in time
)

// steadyBurst is the size of buckets that don't refill during the test, and whose leases don't end by themselves.
const steadyBurst = 1_000_000

func TestOneLimitHoldsAcrossRegions(t *testing.T) {
	leased := fmt.Sprintf("mode: leased\nlease_ttl: %v\n", leaseTTL)
	steady := fmt.Sprintf("limits: [{rate: 1, per: 8760h, burst: %d}]\n", steadyBurst)
	w := startWorld(t, map[string]string{
		"bucket":  leased + bucketLimit(bucketRate),
		"window":  leased + quotaLimit(windowQuota, window.String()),
		"monthly": leased + quotaLimit(monthlyQuota, "month"),
		"strict":  steady,
		"closed":  steady + "mode: leased\nlease_ttl: 1h\non_unavailable: closed",
		"open":    steady + "mode: leased\nlease_ttl: 1h\non_unavailable: open",
	})
	a, b, c := &w.regions[0], &w.regions[1], &w.regions[2]
	began := time.Now()
	step := func(what string) { t.Logf("%4.1fs: %s", time.Since(began).Seconds(), what) }

	tr := traffic{maxOpen: 4} // more would only slow a busy machine down further
	busy := []string{"bucket", "window", "monthly"}
	ctx, stopTraffic := context.WithCancel(t.Context())
	defer stopTraffic()
	for _, e := range w.edges() {
		for _, policy := range busy {
			tr.send(ctx, e, policy, demand)
		}
	}
	tr.awaitLeases(t, w.edges())

	step("an edge that gets SIGTERM returns its leases")
	returned := w.getLease(t, a.edges[0], "closed")
	testutil.Must(t, a.edges[0].Proc.Signal(syscall.SIGTERM))
	testutil.Equal(t, "exit code after SIGTERM", a.edges[0].Proc.ExitCode(), 0)
	testutil.Eventually(t, "home has the unspent tokens back", func() bool { return w.unspent(t, returned) == 0 })
	testutil.Must(t, a.edges[:1].Start(t.Context()))

	step("a region that is cut off spends its leases, and then follows on_unavailable")
	closed, open := w.getLease(t, c.edges[0], "closed"), w.getLease(t, c.edges[0], "open")
	c.Cut.Store(true)
	failed := w.spend(t, closed)
	p, ok := errors.AsType[*api.Problem](failed.err)
	if !ok || p.Code != api.NoLeader && p.Code != api.OutcomeUnknown {
		t.Errorf("on_unavailable is closed, but a take got %+v", failed)
	}
	if got := w.spend(t, open); !got.Allowed || got.Source != api.SourceOpen {
		t.Errorf("on_unavailable is open, but a take got %+v", got)
	}
	testutil.Must(t, c.edges[0].Ready(t.Context()))

	step("edges are killed")
	connected := slices.Concat(a.edges, b.edges)
	tr.awaitLeases(t, connected)
	killed := process.Cluster{a.edges[1], b.edges[0]}
	killed.Kill()
	testutil.Must(t, killed.Start(t.Context()))
	tr.awaitLeases(t, connected)

	step("the leader is killed")
	w.nodes.MustLeader(t, 1).Proc.Kill()
	for _, e := range connected {
		testutil.EventuallyOK(t, e.ID+" finds the new leader", func() error { return take(e, "strict", "k").err })
	}
	tr.awaitLeases(t, connected)

	step("the region recovers by itself")
	c.Cut.Store(false)
	for _, l := range []*lease{closed, open} {
		testutil.Eventually(t, "a new lease of "+l.policy, func() bool { return take(l.edge, l.policy, l.key).leased() })
	}
	tr.awaitLeases(t, w.edges())

	step("no limit was exceeded")
	tr.awaitCoverage(t, busy)
	stopTraffic()
	tr.senders.Wait()
	checkBucket(t, tr.of("bucket"))
	checkQuota(t, tr.of("window"), windowQuota, func(at time.Time) time.Time { return at.Truncate(window) })
	checkQuota(t, tr.of("monthly"), monthlyQuota, func(at time.Time) time.Time {
		return time.Date(at.Year(), at.Month(), 1, 0, 0, 0, 0, time.UTC)
	})
}

func bucketLimit(perSecond int) string {
	return fmt.Sprintf("limits: [{rate: %d, per: 1s, burst: %[1]d}]\n", perSecond)
}

func quotaLimit(tokens int, per string) string {
	return fmt.Sprintf("limits: [{algorithm: fixed_window, rate: %d, per: %s}]\n", tokens, per)
}

// awaitLeases waits until each edge has allowed another take from a lease.
func (tr *traffic) awaitLeases(t *testing.T, edges process.Cluster) {
	t.Helper()
	now := time.Now()
	for _, e := range edges {
		testutil.Eventually(t, e.ID+" spends from a lease", func() bool {
			return tr.hasSince(now, func(a answer) bool { return a.edge == e && a.leased() })
		})
	}
}

// awaitCoverage waits until the answers can show a broken limit: every limit has denied takes, leases have allowed
// more than a burst of each, and most answers have come from leases.
func (tr *traffic) awaitCoverage(t *testing.T, policies []string) {
	t.Helper()
	var report string
	testutil.EventuallyOK(t, "the traffic tests leases at their limits", func() error {
		report = ""
		covered, decisions, fromLeases := true, 0, 0
		for _, policy := range policies {
			decided := filter(tr.of(policy), func(a answer) bool { return a.err == nil })
			allowed, leased := len(filter(decided, answer.allowed)), len(filter(decided, answer.leased))
			covered = covered && allowed < len(decided) && leased > bucketRate
			decisions += len(decided)
			fromLeases += len(filter(decided, func(a answer) bool { return a.Source == api.SourceLease }))
			report += fmt.Sprintf("%s allowed %d of %d, %d from leases; ", policy, allowed, len(decided), leased)
		}
		report += fmt.Sprintf("leases gave %s of all answers", percent(fromLeases, decisions))
		if !covered || 2*fromLeases <= decisions {
			return errors.New(report)
		}
		return nil
	})
	t.Log(report)
}

// lease describes a key with a steady bucket, which only one edge uses.
type lease struct {
	edge        *process.Node
	policy, key string
	spent       int64
}

// getLease makes a new key hot until the edge has unspent tokens of it.
func (w *world) getLease(t *testing.T, edge *process.Node, policy string) (l *lease) {
	t.Helper()
	testutil.EventuallyOK(t, edge.ID+" has a lease of "+policy, func() error {
		l = &lease{edge: edge, policy: policy, key: rand.Text()}
		for l.spent < 100 {
			for range 10 {
				if a := take(edge, policy, l.key); !a.Allowed || a.Source == api.SourceOpen {
					return fmt.Errorf("home may or may not have charged %+v", a)
				}
				l.spent++
			}
			// The round trip lets a renewal arrive.
			if take(edge, "strict", "k").err == nil && w.unspent(t, l) >= 5 {
				return nil
			}
		}
		return errors.New("it has too few tokens")
	})
	return l
}

// unspent returns how many more tokens home has charged than the edge has allowed.
func (w *world) unspent(t *testing.T, l *lease) int64 {
	t.Helper()
	state, err := w.home.Peek(t.Context(), l.policy, l.key)
	testutil.Must(t, err)
	return steadyBurst - state.Remaining - l.spent
}

// spend uses up the lease of a partitioned edge, and returns the first answer after that.
func (w *world) spend(t *testing.T, l *lease) answer {
	t.Helper()
	for before, unspent := l.spent, w.unspent(t, l); ; l.spent++ {
		a := take(l.edge, l.policy, l.key)
		switch n := l.spent - before; {
		case a.leased() && n == unspent:
			t.Fatalf("%s: the edge spends more than the %d tokens that it had left", l.policy, unspent)
		case !a.leased() && n == 0:
			t.Fatalf("%s: the edge doesn't spend its %d tokens: %+v", l.policy, unspent, a)
		case !a.leased():
			return a
		}
	}
}

// checkBucket checks that no period, however short or long, allowed more than the burst and what flowed in.
func checkBucket(t *testing.T, answers []answer) {
	t.Helper()
	allowed := filter(answers, answer.allowed)
	slices.SortFunc(allowed, func(a, b answer) int { return a.received.Compare(b.received) })
	for _, first := range allowed {
		n := 0
		for _, last := range allowed {
			if last.sent.Before(first.sent) {
				continue
			}
			n++
			period := last.received.Sub(first.sent)
			if limit := bucketRate + int(bucketRate*period.Seconds()) + 1; n > limit {
				t.Errorf("the bucket allowed %d takes in %v from %v on; its limit is %d", n, period, first.sent, limit)
				return
			}
		}
	}
}

// checkQuota checks each calendar window. A take that spans two windows counts in neither.
func checkQuota(t *testing.T, answers []answer, quota int, windowOf func(time.Time) time.Time) {
	t.Helper()
	counts := map[time.Time]int{}
	for _, a := range filter(answers, answer.allowed) {
		if start := windowOf(a.sent.UTC()); start.Equal(windowOf(a.received.UTC())) {
			counts[start]++
		}
	}
	for start, n := range counts {
		if n > quota {
			t.Errorf("the window from %v allowed %d takes; its quota is %d", start, n, quota)
		}
	}
}
