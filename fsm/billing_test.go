package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// account identifies a row. The key of overflow is "".
type account struct {
	key   string
	start int64
}

// listUsage adds up the usage of a policy with one limit.
func listUsage(s *policy.Set, rigs ...*rig) map[account]int64 {
	all := map[account]int64{}
	for _, r := range rigs {
		reader := r.m.ReadUsage(s, "", r.m.store.Timestamp)
		for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
			for _, u := range rows {
				all[account{u.Key, u.Start}] += u.Used
			}
		}
	}
	return all
}

func sumByWindow(usage map[account]int64) map[account]int64 {
	sums := map[account]int64{}
	for a, used := range usage {
		sums[account{start: a.start}] += used
	}
	return sums
}

// Takes, reservations and leases run across the ends of windows and across edits. If keys overflow, only the sum of
// each window is known.
func TestUsageIsWhatTheCallersStated(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(6, 12) {
		rng := rand.New(rand.NewPCG(seed, round))
		b := &biller{Rand: rng, want: map[account]int64{}, maxKeys: []int64{0, 3, 0}[round%3]}
		b.rig = newRigInFormat(t, []uint8{header.Newest, 4}[round%2], Options{})
		if round%3 == 2 {
			b.apply(EncodeMemoryLimit(0, 4000))
		}
		b.edit()
		for range 1000 {
			b.step()
		}
		b.apply(EncodeTick(b.now + 2*billedWindow)) // the last waits end
		maps.DeleteFunc(b.want, func(_ account, used int64) bool { return used == 0 })
		listed := listUsage(b.set, b.rig)
		got, want := listed, b.want
		overflowed := slices.ContainsFunc(slices.Collect(maps.Keys(listed)), func(a account) bool { return a.key == "" })
		if overflowed != (round%3 > 0) {
			t.Fatalf("round %d: whether keys have overflowed is %t", round, overflowed)
		} else if overflowed {
			got, want = sumByWindow(got), sumByWindow(want)
		}
		if !maps.Equal(got, want) {
			t.Fatalf("round %d: the usage is\n%v, want\n%v", round, got, want)
		}
		restored := restoreBackup(t, rng, cloneMachine(t, b.m), 3, second, b.m.store.Now().Wall)[1:]
		if got := listUsage(b.set, restored...); !maps.Equal(got, listed) {
			t.Fatalf("round %d: after a restore, the usage is\n%v, want\n%v", round, got, listed)
		}
	}
}

// Older clients fail on flags that they don't know.
func TestKeepAndStartsOnDoNotChangeAReply(t *testing.T) {
	plain := wire.Limit{Name: "a", Algorithm: wire.FixedWindow, Rate: 10, Burst: 10}
	billed := plain
	billed.Keep, billed.StartsOn = 3, 1
	replies := func(l wire.Limit) []byte {
		r, s := newRig(t), setOf(l)
		b := batchOf(take("k", 3), take("k", 9), peek("k"), holdOp(wire.Lease, "k", 1, 2), holdOp(wire.Reserve, "k", 2, 2))
		return append(r.apply(entryOf(second, b, s))[0], r.m.StalePeek(peek("k"), s)...)
	}
	if got, want := replies(billed), replies(plain); !bytes.Equal(got, want) {
		t.Error(firstDifference(got, want))
	}
}

// Every override makes a new revision. It must not bring the debt of the last window into a key's used tokens.
func TestAPeekShowsTheListedUsageAfterAnUnrelatedEdit(t *testing.T) {
	r := newRig(t)
	s := setOf(wire.Limit{Name: "a", Algorithm: wire.FixedWindow, Rate: 10, PerNS: day, Burst: 10, Keep: 1})
	r.applyOp(0, s, holdOp(wire.Reserve, "k", 1, 10))
	r.applyOp(0, s, holdOp(wire.CommitHold, "k", 1, 14))
	r.applyOp(day, s, take("k", 1))
	edited := s.LimitSet
	edited.Revision++
	for _, s := range []*policy.Set{s, policy.NewSet(edited)} {
		res := r.applyOp(day, s, wire.Op{Kind: wire.Peek, Key: "k", WantsUsed: true})
		testutil.Equal(t, fmt.Sprint("used at revision ", s.Revision), res.Limits[0].Used, 1)
	}
}

// biller applies random operations, and adds up their results.
type biller struct {
	*rig
	*rand.Rand
	now     uint64
	maxKeys int64
	set     *policy.Set
	holds   []billedHold
	want    map[account]int64
}

type billedHold struct {
	account
	number int
	cost   int64
}

const billedWindow = 2 * second

func (b *biller) edit() {
	rate := 10 + b.Int64N(20)
	b.set = policy.NewSet(wire.LimitSet{Policy: "p", Revision: b.index, MaxKeys: b.maxKeys, Limits: []wire.Limit{{
		Name: "a", Algorithm: wire.FixedWindow, Rate: rate, PerNS: billedWindow, Burst: rate, Keep: 500 + b.Int64N(3),
	}}})
}

func (b *biller) step() {
	b.now += b.Uint64N(second / 10)
	here := account{fmt.Sprint("key", b.IntN(6)), int64(b.now - b.now%billedWindow)}
	cost := 1 + b.Int64N(6)
	switch k := b.IntN(100); {
	case k < 1:
		b.restart()
	case k < 3:
		b.edit()
	case k < 50:
		op := take(here.key, cost)
		op.MaxWaitMS = b.Int64N(2) * 3000
		res := b.applyOp(b.now, b.set, op)
		if at := b.now + res.WaitUS*1000; b.m.store.Format >= 5 { // it counts in the window that it waits for
			here.start = int64(at - at%billedWindow)
		}
		if res.Status == wire.StatusAllowed {
			b.want[here] += cost
		}
	case k < 72 || len(b.holds) == 0:
		b.hold(here, cost)
	default:
		b.settle()
	}
}

func (b *biller) hold(here account, cost int64) {
	number := int(b.index)
	op := holdOp([]wire.Kind{wire.Reserve, wire.Lease}[b.IntN(2)], here.key, number, cost)
	op.Hold.TTLMS = api.MaxTTL
	switch res := b.applyOp(b.now, b.set, op); res.Status {
	case wire.StatusLeased:
		cost = res.Hold.Granted
	case wire.StatusHeld:
	default:
		return
	}
	b.want[here] += cost
	b.holds = append(b.holds, billedHold{here, number, cost})
}

// settle commits the oldest hold.
func (b *biller) settle() {
	h := b.holds[0]
	b.holds = b.holds[1:]
	spent := b.Int64N(h.cost + 3)
	res := b.applyOp(b.now, b.set, holdOp(wire.CommitHold, h.key, h.number, spent))
	testutil.Equal(b.t, "the status of a commit", res.Status, wire.StatusSettled)
	testutil.Equal(b.t, "the committed cost", res.Hold.Committed, spent)
	b.want[h.account] += spent - h.cost
}
