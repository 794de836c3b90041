package fsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// holders simulates clients that lease tokens from one bucket, while others take from it through the log.
// Some holders crash: they spend all they have at the last moment, and never settle.
type holders struct {
	t    *testing.T
	r    *rig
	rand *rand.Rand
	s    *policy.Set
	now  uint64
	next int // serial number of the next lease

	live []*holderLease

	// In tokens, since the start of the test.
	charged, returned, spentAndSettled, expired int64
	expiredEarlier                              uint64 // sum of Stats.ExpiredLeaseTokens before each restart

	admitted []spending
}

type holderLease struct {
	id             wire.HoldID
	granted, spent int64
	expires        uint64
}

type spending struct {
	at     uint64
	tokens int64
}

func (h *holders) admit(tokens int64) {
	if tokens > 0 {
		h.admitted = append(h.admitted, spending{h.now, tokens})
	}
}

// spend spends tokens of a lease.
func (h *holders) spend(l *holderLease, most int64) {
	n := min(most, l.granted-l.spent)
	l.spent += n
	h.admit(n)
}

func (h *holders) requestLease(want, need, ttlMS int64) {
	h.next++
	l := &holderLease{id: holdID("k", h.next)}
	hold := &wire.HoldArgs{ID: l.id, TTLMS: ttlMS, Need: need}
	res := h.r.applyOp(h.now, h.s, wire.Op{Kind: wire.Lease, Key: "k", Cost: want, Hold: hold})
	if res.Status == wire.StatusLeased {
		l.granted, l.expires = res.Hold.Granted, h.now+uint64(ttlMS)*millisecond
		h.charged += l.granted
		h.live = append(h.live, l)
		if l.granted < need || l.granted > want {
			h.t.Fatalf("granted %d tokens, want at most %d and at least %d", l.granted, want, need)
		}
	} else if res.Status != wire.StatusDenied {
		h.t.Fatalf("got %+v, want a lease or a denial", res)
	}
}

func (h *holders) settle(i int) {
	l := h.live[i]
	res := h.r.applyOp(h.now, h.s, wire.Op{Kind: wire.CommitHold, Cost: l.spent, Hold: &wire.HoldArgs{ID: l.id}})
	if res.Status != wire.StatusSettled || res.Hold.Committed != l.spent || res.Hold.Refunded != l.granted-l.spent {
		h.t.Fatalf("a lease of %d, of which %d are spent: %+v, %+v", l.granted, l.spent, res, res.Hold)
	}
	h.spentAndSettled += l.spent
	h.returned += l.granted - l.spent
	h.live = slices.Delete(h.live, i, i+1)
}

// drain spends all leased tokens at once, and takes the rest through the log.
func (h *holders) drain(cost int64) {
	for _, l := range h.live {
		h.spend(l, l.granted)
	}
	for h.r.applyOp(h.now, h.s, take("k", cost)).Status == wire.StatusAllowed {
		h.admit(cost)
	}
}

// advanceTo moves time forward. Crashed holders spend all their tokens in the last nanosecond.
func (h *holders) advanceTo(to uint64) {
	slices.SortFunc(h.live, func(a, b *holderLease) int { return cmp.Compare(a.expires, b.expires) })
	for len(h.live) > 0 && h.live[0].expires <= to {
		l := h.live[0]
		if h.rand.IntN(4) > 0 {
			h.now = l.expires - 1
			h.spend(l, l.granted)
		}
		h.expired += l.granted
		h.live = h.live[1:]
	}
	h.now = to
}

// checkConservation checks that no leased token was lost or counted twice.
func (h *holders) checkConservation() {
	h.t.Helper()
	outstanding := int64(0)
	for _, l := range h.live {
		outstanding += l.granted
	}
	h.r.apply(EncodeTick(h.now)) // tell the machine the time
	st := h.r.m.Stats()
	st.ExpiredLeaseTokens += h.expiredEarlier
	testutil.Equal(h.t, "charged tokens", h.charged, h.spentAndSettled+h.returned+h.expired+outstanding)
	testutil.Equal(h.t, "leased and expired tokens in the machine",
		int64(st.LeasedTokens+st.ExpiredLeaseTokens), outstanding+h.expired)
}

// TestHoldersNeverExceedALimit simulates hundreds of holders that spend, settle, idle and
// crash, during hours of cluster time. No token may get lost or be used twice, and the limit
// must hold over every interval.
func TestHoldersNeverExceedALimit(t *testing.T) {
	seed := testutil.Seed(t)
	for _, l := range []wire.Limit{
		{Algorithm: wire.TokenBucket, Rate: 49_000, PerNS: 7 * second, Burst: 20_000},
		{Algorithm: wire.TokenBucket, Rate: 100, PerNS: second, Burst: 300},
		{Algorithm: wire.FixedWindow, Rate: 20_000, PerNS: 10 * second, Burst: 20_000},
		{Algorithm: wire.SlidingWindow, Rate: 20_000, PerNS: 10 * second, Burst: 20_000},
	} {
		t.Run(fmt.Sprintf("algorithm %d, burst %d", l.Algorithm, l.Burst), func(t *testing.T) {
			l.Name = "l"
			h := &holders{t: t, r: newRig(t), rand: rand.New(rand.NewPCG(seed, uint64(l.Burst))), s: setOf(l)}
			most := 0
			steps := testutil.SoakRounds(4000, 12_000)
			for step := range steps {
				maxStep := []uint64{1, second / 1000, second / 100, second / 5}[h.rand.IntN(4)]
				h.advanceTo(h.now + h.rand.Uint64N(maxStep))
				n := h.rand.IntN(100)
				switch {
				case n < 35:
					want := 1 + h.rand.Int64N(l.Burst/100)
					h.requestLease(want, 1+h.rand.Int64N(min(want, 3)), 1+h.rand.Int64N(60_000))
				case n < 60 && len(h.live) > 0:
					h.spend(h.live[h.rand.IntN(len(h.live))], 1+h.rand.Int64N(10))
				case n < 75 && len(h.live) > 0:
					h.settle(h.rand.IntN(len(h.live)))
				case n < 80 && len(h.live) > 0: // a renewal
					h.settle(h.rand.IntN(len(h.live)))
					h.requestLease(1+h.rand.Int64N(20), 1, 5000)
				case h.rand.IntN(50) == 0:
					h.drain(l.Burst / 100)
				case n < 98:
					cost := 1 + h.rand.Int64N(l.Burst/100)
					if h.r.applyOp(h.now, h.s, take("k", cost)).Status == wire.StatusAllowed {
						h.admit(cost)
					}
				case n < 99:
					h.expiredEarlier += h.r.m.Stats().ExpiredLeaseTokens
					h.r.restart()
				}
				most = max(most, len(h.live))
				if n%2 == 0 { // otherwise, the next operation finds expired leases
					h.checkConservation()
				}
				if step == steps/2 { // a long idle period, followed by the largest possible burst
					h.advanceTo(h.now + 3600*second)
					for range 20 {
						h.requestLease(l.Burst/100, 1, 60_000)
					}
					h.drain(l.Burst / 100)
				}
			}
			if l.Algorithm == wire.TokenBucket {
				h.checkBucket(l)
			} else {
				h.checkWindows(l)
			}
			t.Logf("%d leases, up to %d at once; %d admissions; charged %d, spent %d, returned %d, expired %d",
				h.next, most, len(h.admitted), h.charged, h.spentAndSettled, h.returned, h.expired)
			if most < 50 || h.returned == 0 || h.expired == 0 {
				t.Error("want at least 50 leases at a time, and both returned and expired tokens")
			}
		})
	}
}

// checkBucket checks that no interval admitted more than the burst plus the refill. It counts in units of
// 1/per tokens.
func (h *holders) checkBucket(l wire.Limit) {
	var sum, most int64 // admitted so far; the largest excess over the refill in any interval
	lowest := int64(0)  // minimum of sum-refill so far
	for _, a := range h.admitted {
		refill := int64(a.at) * l.Rate
		if before := sum - refill; before < lowest || sum == 0 {
			lowest = before
		}
		sum += a.tokens * l.PerNS
		most = max(most, sum-refill-lowest)
	}
	if most > l.Burst*l.PerNS {
		h.t.Errorf("%d tokens more than the refill passed, with a burst of %d", most/l.PerNS, l.Burst)
	}
	if most < l.Burst*l.PerNS*3/4 {
		h.t.Errorf("at most %d tokens more than the refill passed, too few for this test", most/l.PerNS)
	}
}

// checkWindows checks how many tokens passed in each window.
func (h *holders) checkWindows(l wire.Limit) {
	passed := map[uint64]int64{}
	most := int64(0)
	for _, a := range h.admitted {
		w := a.at / uint64(l.PerNS)
		passed[w] += a.tokens
		if passed[w] > l.Rate {
			h.t.Fatalf("%d tokens passed in the window that begins at %d ns", passed[w], w*uint64(l.PerNS))
		}
		most = max(most, passed[w])
	}
	if most < l.Rate*3/4 {
		h.t.Errorf("no window used more than %d of %d tokens, too few for this test", most, l.Rate)
	}
}
