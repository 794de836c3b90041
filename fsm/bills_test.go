package fsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// shop drives a shard with one policy and its overrides, resolved as the catalog does it. It begins on 2026-01-10.
type shop struct {
	*rig
	now       uint64
	doc       api.Policy
	overrides map[string]*api.Override
	holds     int
}

func monthly(name string, rate, keep int64) api.Limit {
	return api.Limit{Name: name, Algorithm: api.AlgorithmFixedWindow, Rate: rate, Per: api.Month, Keep: keep}
}

func every(per time.Duration, l api.Limit) api.Limit {
	l.Per = api.Duration(per)
	return l
}

func newShop(t *testing.T, format uint8, limits ...api.Limit) *shop {
	s := &shop{rig: &rig{t: t, m: New(testShard, Options{})}, doc: policy.New("p"), overrides: map[string]*api.Override{}}
	s.doc.Limits, s.doc.Revision = limits, 1
	s.upgrade(format)
	s.apply(EncodeClock(0, zoneRulesFrom.AddDate(0, 0, 9).UnixNano()))
	return s
}

// upgrade raises the format, as the shard's leader would.
func (s *shop) upgrade(format uint8) {
	s.apply(ownAllSlots(format))
	if format >= 5 {
		s.apply(EncodeSecret(0, wire.Secret{1}))
	}
}

func (s *shop) LimitsFor(key string) *policy.Set {
	if o := s.overrides[key]; o != nil {
		return policy.ResolveOverride(s.doc, o, s.m.store.Format)
	}
	return nil
}

func (s *shop) set() *policy.Set {
	set := policy.Resolve(&s.doc)
	set.Overrides = s
	return set
}

// edit changes the catalog, and switches the buckets as a leader would.
func (s *shop) edit(change func()) {
	change()
	s.doc.Revision++
	for b, sets := range s.m.Switches(func(string) (*policy.Set, bool) { return s.set(), true }, nil) {
		s.apply(entryOf(s.now, b, sets...))
	}
}

func (s *shop) override(key string, o *api.Override) { s.edit(func() { s.overrides[key] = o }) }

func withLimits(limits ...api.Limit) *api.Override { return &api.Override{Limits: limits} }

func (s *shop) do(op wire.Op) wire.Result {
	s.t.Helper()
	op.WantsReceipt = s.m.store.Format >= 4
	res := s.applyOp(s.now, s.set().ForKey(op.Key), op)
	if res.Status == wire.StatusError {
		s.t.Fatalf("%s: %s", op.Kind, res.Detail)
	}
	return res
}

func (s *shop) take(key string, cost int64) wire.Result { return s.do(take(key, cost)) }

func (s *shop) refund(cost int64, taken wire.Result) {
	s.do(wire.Op{Kind: wire.Refund, Key: "k", Cost: cost, Receipt: taken.Receipt})
}

// hold makes a reservation or a lease for a day, and returns a function that commits it.
func (s *shop) hold(kind wire.Kind, cost int64) (commit func(int64) wire.Result) {
	s.holds++
	op := holdOp(kind, "k", s.holds, cost)
	op.Hold.TTLMS, op.Hold.Need, op.Hold.ID = api.MaxTTL, cost, op.Hold.ID.WithSlot(s.set().Slot("k"))
	s.do(op)
	return func(cost int64) wire.Result {
		op.Kind, op.Cost = wire.CommitHold, cost
		return s.do(op)
	}
}

// restore replaces the shard by the one that has the key "k" in a cluster that is restored from a saved machine.
func (s *shop) restore(saved *Machine, shards int) {
	wall := store.MomentAt(s.now, s.m.store.WallOffset).Wall
	testutil.Must(s.t, saved.PassTime(nil, wall))
	rigs := restoreBackup(s.t, rand.New(rand.NewPCG(1, 2)), saved, shards, s.now, wall)
	s.rig = rigs[must(api.EvenSlotMap(uint32(shards)).Table())[api.Slot("k")]]
	s.now = s.m.store.Timestamp
}

// wantBill compares all rows except those of the limit "hour", as "key first-day: used", in order.
func (s *shop) wantBill(want ...string) {
	s.t.Helper()
	s.apply(EncodeTick(s.now))
	s.restart()
	var rows []Usage
	reader := s.m.ReadUsage(s.set(), "", s.now)
	for some, ok := reader.Next(); ok; some, ok = reader.Next() {
		rows = append(rows, some...)
	}
	slices.SortFunc(rows, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Start, b.Start), cmp.Compare(a.End, b.End))
	})
	var got []string
	for _, u := range rows {
		if u.LimitName != "hour" {
			got = append(got, fmt.Sprintf("%s %s: %d", u.Key, time.Unix(0, u.Start).UTC().Format("Jan 2"), u.Used)+
				textIf(u.Unconfirmed > 0, fmt.Sprint("+", u.Unconfirmed, "?"))+textIf(u.LimitName != "bill", " "+u.LimitName))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the bill is %q, want %q", got, want)
	}
}

func (s *shop) wantLeft(want int64) {
	s.t.Helper()
	testutil.Equal(s.t, "the tokens that are left", s.do(peek("k")).Limits[0].Remaining, want)
}

// untilFebruary is the cluster time at which a shop's first month ends.
const untilFebruary = 22 * day

var bills = map[string]func(s *shop){
	"a commit above the largest debt": func(s *shop) {
		testutil.Equal(s.t, "committed", s.hold(wire.Reserve, 100)(3500).Hold.Committed, 3500)
		s.wantBill("k Jan 1: 3500")
	},
	"an overdraw, and a refund of it": func(s *shop) {
		s.take("k", 900)
		res := s.do(wire.Op{Kind: wire.Take, Key: "k", Cost: 400, Overdraw: true})
		s.wantBill("k Jan 1: 1300")
		s.refund(9999, res)
		s.wantBill("k Jan 1: 900")
		s.wantLeft(100)
	},
	"a receipt from before the reset of an empty row": func(s *shop) {
		res := s.take("k", 100)
		s.refund(100, wire.Result{})
		s.do(wire.Op{Kind: wire.Reset, Key: "k"})
		s.take("k", 50)
		s.refund(100, res)
		s.wantBill("k Jan 1: 50")
	},
	"a refund and a reset after an edit, for keys without a bucket": func(s *shop) {
		for _, key := range []string{"k", "r"} {
			s.take(key, 100)
			s.do(wire.Op{Kind: wire.Reset, Key: key, KeepUsage: true})
		}
		s.now += second
		s.edit(func() { s.doc.Limits[0].Per = api.Duration(24 * time.Hour) })
		s.refund(30, wire.Result{})
		s.do(wire.Op{Kind: wire.Reset, Key: "r"})
		s.wantBill("k Jan 1: 100", "r Jan 1: 100")
	},
	"an import for a key whose override has renamed or lacks the limit": func(s *shop) {
		s.override("k", withLimits(monthly("other", 1000, 0)))
		s.override("r", withLimits(api.Limit{Name: "hour", Rate: 1, Per: api.Duration(time.Hour), Burst: 1}))
		for _, key := range []string{"k", "r"} {
			s.do(wire.Op{Kind: wire.SetUsed, Key: key, Costs: wire.NewCosts(map[string]int64{"bill": 70})})
		}
		s.wantBill("k Jan 1: 70", "r Jan 1: 70")
		s.wantLeft(930)
	},
	"the overdraw of a released client": func(s *shop) {
		s.take("k", 900)
		s.applyOp(0, s.set(), wire.Op{Kind: wire.Take, Key: "k", Cost: 400, Overdraw: true})
		s.wantBill("k Jan 1: 1000")
	},
	"an overdraw that is rejected": func(s *shop) {
		s.take("k", 900)
		s.do(wire.Op{Kind: wire.Take, Key: "k", Cost: 4000, Overdraw: true, Rejects: true})
		s.wantBill("k Jan 1: 900")
		s.wantLeft(100)
	},
	"commits beside a tighter limit": func(s *shop) {
		s.edit(func() {
			s.doc.Limits = []api.Limit{monthly("bill", 1e6, 12), every(time.Hour, monthly("hour", 1000, 0))}
		})
		var commits []func(int64) wire.Result
		for range 10 {
			commits = append(commits, s.hold(wire.Reserve, 100))
		}
		for _, commit := range commits {
			commit(1000)
		}
		s.wantBill("k Jan 1: 10000")
	},
	"a commit in an empty pool": func(s *shop) {
		s.edit(func() { s.doc.Pool = []api.Limit{every(time.Hour, monthly("pool", 1000, 0))} })
		commit := s.hold(wire.Reserve, 100)
		s.take("other", 900)
		commit(5000)
		s.wantBill("k Jan 1: 5000", "other Jan 1: 900")
	},
	"a commit in the next window": func(s *shop) {
		s.now = untilFebruary - 1
		commit := s.hold(wire.Reserve, 100)
		s.now++
		s.take("k", 1)
		commit(300)
		s.wantBill("k Jan 1: 300", "k Feb 1: 1")
	},
	"refunds while enforcement is off": func(s *shop) {
		s.take("k", 800)
		before := s.take("k", 100)
		s.edit(func() { s.doc.Enforcement = api.EnforcementOff })
		s.refund(100, s.take("k", 100))
		s.refund(100, wire.Result{})
		s.wantBill("k Jan 1: 900")
		s.refund(100, before)
		s.wantBill("k Jan 1: 800")
	},
	"a take beyond a shadow limit": func(s *shop) {
		s.edit(func() { s.doc.Enforcement = api.EnforcementShadow })
		s.take("k", 10)
		res := s.take("k", 5000)
		s.wantBill("k Jan 1: 5010")
		s.refund(5000, res)
		s.wantBill("k Jan 1: 10")
		s.wantLeft(990)
	},
	"a refund after the window has ended": func(s *shop) {
		res := s.take("k", 500)
		s.now = untilFebruary
		s.take("k", 1000)
		s.refund(500, res)
		s.wantBill("k Feb 1: 1000")
		s.wantLeft(0)
	},
	"a refund after a reset": func(s *shop) {
		res := s.take("k", 500)
		s.do(wire.Op{Kind: wire.Reset, Key: "k"})
		s.take("k", 700)
		s.refund(500, res)
		s.wantBill("k Jan 1: 700")
		s.wantLeft(300)
	},
	"a reset that keeps usage": func(s *shop) {
		s.take("k", 500)
		commit := s.hold(wire.Reserve, 300)
		s.do(wire.Op{Kind: wire.Reset, Key: "k", KeepUsage: true})
		s.take("k", 900)
		commit(100)
		s.wantBill("k Jan 1: 1500")
		s.wantLeft(100)
	},
	"an import with open holds": func(s *shop) {
		reservation, lease := s.hold(wire.Reserve, 300), s.hold(wire.Lease, 100)
		s.do(wire.Op{Kind: wire.SetUsed, Key: "k", Costs: wire.NewCosts(map[string]int64{"bill": 500})})
		reservation(0)
		lease(0)
		s.wantBill("k Jan 1: 500")
		s.wantLeft(500)
	},
	"a lease that is open when its window ends": func(s *shop) {
		s.now = untilFebruary - second
		report := s.hold(wire.Lease, 400)
		s.wantBill("k Jan 1: 0+400?")
		s.now += second
		s.wantLeft(1000)
		s.now += 3000 * second
		report(150)
		s.wantBill("k Jan 1: 150")
	},
	"a sync for an earlier window": func(s *shop) {
		spentAt := s.m.store.Now().Wall
		s.now = untilFebruary
		s.take("k", 1)
		s.do(wire.Op{Kind: wire.Sync, Key: "k", Cost: 612, SpentAt: spentAt})
		s.wantBill("k Jan 1: 612", "k Feb 1: 1")
		s.wantLeft(999)
	},
	"an override that renames the limit": func(s *shop) {
		s.override("k", withLimits(monthly("own", 5000, 3)))
		s.take("k", 900)
		s.wantBill("k Jan 1: 900")
		s.now = untilFebruary
		s.wantBill("k Jan 1: 900")
	},
	"an override with another period": func(s *shop) {
		s.edit(func() { s.doc.Limits = []api.Limit{every(24*time.Hour, monthly("bill", 1000, 45))} })
		s.take("k", 300)
		s.override("k", withLimits(monthly("bill", 5000, 0)))
		s.take("k", 1)
		s.override("k", nil)
		s.now = day
		s.wantBill("k Jan 10: 301")
	},
	"overrides that come and go": func(s *shop) {
		s.take("k", 1000)
		for _, o := range []*api.Override{withLimits(every(time.Hour, monthly("hour", 5, 0))), {Action: api.ActionDeny}} {
			s.override("k", o)
			s.take("k", 1)
			s.now += day // long enough for the sweep to delete a bucket that has only the hour
			s.apply(EncodeTick(s.now))
			s.override("k", nil)
			s.wantLeft(0)
			s.take("k", 1)
		}
		s.wantBill("k Jan 1: 1001")
	},
	"a parked level costs no place, and comes back without one": func(s *shop) {
		s.edit(func() { s.doc.MaxKeys, s.doc.Limits[0].Keep = 1, 0 })
		s.take("k", 900)
		s.override("k", withLimits(every(time.Hour, monthly("hour", 5, 0))))
		s.take("k", 1)
		s.now += day
		s.wantBill()
		s.take("new", 7)
		s.wantBill("new Jan 1: 7")
		s.overrides["k"] = nil
		s.wantBill("k Jan 1: 900", "new Jan 1: 7") // before the switch
		s.edit(func() {})
		s.edit(func() { s.doc.Limits = []api.Limit{every(24*time.Hour, monthly("bill", 1000, 0))} })
		s.wantLeft(100)
	},
	"receipts from before and after a backup": func(s *shop) {
		saved := s.take("k", 500)
		backup := cloneMachine(s.t, s.m)
		s.now += second
		erased := s.take("k", 300)
		s.now += second
		s.restore(backup, 3)
		later := s.take("k", 20)
		s.refund(300, erased)
		s.wantBill("k Jan 1: 520")
		s.now += second
		s.restore(cloneMachine(s.t, s.m), 2)
		s.refund(300, erased)
		s.wantLeft(480)
		s.refund(100, saved)
		s.refund(20, later)
		s.wantBill("k Jan 1: 400")
		s.wantLeft(600)
	},
	"a receipt after the restore of a backup in format 3": func(s *shop) {
		old := newShop(s.t.(*testing.T), 3, s.doc.Limits...)
		old.take("k", 500)
		erased := s.take("k", 300)
		s.now += second
		s.restore(old.m, 2)
		s.refund(300, erased)
		s.wantBill("k Jan 1: 500")
	},
	"leases from before and after a backup": func(s *shop) {
		lease := func(n int) (commit, sync wire.Op) {
			op := holdOp(wire.Lease, "k", n, 90)
			op.Hold.TTLMS = api.MaxTTL
			commit = holdOp(wire.CommitHold, "k", n, int64(10*n))
			return commit, wire.Op{Kind: wire.Sync, Key: "k", Cost: commit.Cost, Receipt: s.do(op).Receipt}
		}
		commitSaved, syncSaved := lease(1)
		backup := cloneMachine(s.t, s.m)
		s.now += second
		commitErased, syncErased := lease(2)
		s.now += second
		s.restore(backup, 2)
		s.wantBill("k Jan 1: 0+90?")
		s.do(commitSaved)
		s.do(syncSaved) // as if the commit's answer was lost
		testutil.Equal(s.t, "the commit of the erased lease", s.applyOp(s.now, s.set(), commitErased).Code, api.NotFound)
		testutil.Equal(s.t, "the restore in an answer", s.do(syncErased).Windows.Restore, 7)
		s.wantBill("k Jan 1: 30")
		s.wantLeft(970)
	},
	"refunds of leases that a restore has erased": func(s *shop) {
		s.take("k", 500)
		backup := cloneMachine(s.t, s.m)
		s.now += second
		s.do(wire.Op{Kind: wire.Reset, Key: "k"}) // so that the receipts name a row that the backup lacks
		lease := func(n int) (wire.Result, wire.Op) {
			s.now += second
			res := s.do(holdOp(wire.Lease, "k", n, 90))
			return res, wire.Op{Kind: wire.Sync, Key: "k", Cost: 40, Receipt: res.Receipt, SpentAt: s.m.store.Now().Wall}
		}
		first, reportFirst := lease(1)
		unreported, _ := lease(2)
		last, reportLast := lease(3)
		s.now += second
		s.restore(backup, 2)
		s.do(reportFirst)
		s.do(reportLast)
		s.refund(30, unreported)
		s.wantBill("k Jan 1: 580")
		s.refund(10, first)
		s.restore(cloneMachine(s.t, s.m), 3)
		s.refund(5, last)
		s.wantBill("k Jan 1: 565")
		s.wantLeft(435)
	},
	"refunds of soft takes from a time that a restore has erased": func(s *shop) {
		s.take("k", 500)
		backup := cloneMachine(s.t, s.m)
		start := s.m.store.Now().Wall
		softAt := func(after int64) wire.Result {
			c := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: start + after, Cost: 2}
			return wire.Result{Receipt: c.Receipt("p", "k")}
		}
		s.now += second
		strict := s.take("k", 300)
		s.now += 200 * second
		s.restore(backup, 2)
		const holders = 100 // more than the ledger keeps apart
		for i := range int64(holders) {
			s.do(wire.Op{Kind: wire.Sync, Key: "k", Cost: 3, SpentAt: start + (i+1)*second + 9, SpentOverNS: 9})
		}
		s.refund(300, strict)
		s.refund(2, softAt(second-1))
		s.refund(2, softAt(second+10))
		s.wantBill("k Jan 1: 800")
		for i := range int64(holders) {
			s.refund(2, softAt((i+1)*second+i%10))
		}
		s.wantBill("k Jan 1: 600")
		s.wantLeft(400)
	},
	"a new billing day": func(s *shop) {
		res := s.take("k", 300)
		own := monthly("bill", 1000, 0)
		own.StartsOn = 17
		s.override("k", withLimits(own))
		s.take("k", 20)
		s.refund(100, res)
		s.now = 7 * day
		s.take("k", 1)
		s.wantBill("k Jan 1: 200", "k Jan 10: 20", "k Jan 17: 1")
	},
	"keep comes and goes": func(s *shop) {
		setKeep := func(n int64) { s.edit(func() { s.doc.Limits = []api.Limit{monthly("bill", 1000, n)} }) }
		setKeep(0)
		s.take("k", 100)
		commit := s.hold(wire.Reserve, 50)
		setKeep(1)
		commit(20)
		s.wantBill("k Jan 1: 120")
		setKeep(0)
		s.take("k", 5)
		s.wantBill("k Jan 1: 125")
		setKeep(1)
		s.now = untilFebruary
		s.wantBill("k Jan 1: 125")
	},
	"full memory": func(s *shop) {
		s.take("k", 900)
		s.take("gone", 5)
		s.do(wire.Op{Kind: wire.Reset, Key: "gone", KeepUsage: true}) // it has no bucket now
		s.apply(EncodeMemoryLimit(0, 1))
		s.override("vip", withLimits(monthly("bill", 5000, 0)))
		for _, s.now = range []uint64{0, untilFebruary} {
			for _, key := range []string{"k", "gone", "new"} {
				s.take(key, 1)
			}
		}
		s.wantBill(" Jan 1: 1", " Feb 1: 1", "gone Jan 1: 6", "gone Feb 1: 1", "k Jan 1: 901", "k Feb 1: 1")
	},
	"an override with the same name but another algorithm": func(s *shop) {
		s.take("k", 1000)
		s.override("k", withLimits(api.Limit{Name: "bill", Rate: 100, Per: api.Duration(time.Second), Burst: 100}))
		s.now += 60 * second
		s.take("k", 1)
		s.override("k", nil)
		s.wantLeft(0)
	},
	"keep comes back with another billing day": func(s *shop) {
		s.take("k", 900)
		for _, l := range []api.Limit{monthly("bill", 1000, 0), {
			Name: "bill", Algorithm: api.AlgorithmFixedWindow, Rate: 1000, Per: api.Month, Keep: 1, StartsOn: 5,
		}} {
			s.edit(func() { s.doc.Limits = []api.Limit{l} })
			s.take("k", 1)
		}
		s.wantBill("k Jan 1: 900", "k Jan 10: 2")
	},
	"refunds after a rename, and under a deny": func(s *shop) {
		res := s.take("k", 500)
		s.override("k", &api.Override{Action: api.ActionDeny})
		s.refund(100, wire.Result{})
		s.override("k", nil)
		s.edit(func() { s.doc.Limits = []api.Limit{monthly("renamed", 1000, 12)} })
		s.refund(300, res)
		s.wantBill("k Jan 1: 100")
	},
	"refunds of soft takes before their sync, and after a reset": func(s *shop) {
		c := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: s.m.store.Now().Wall, Cost: 500}
		soft := wire.Result{Receipt: c.Receipt("p", "k")}
		s.take("k", 56)
		s.refund(500, soft)
		s.do(wire.Op{Kind: wire.Sync, Key: "k", Cost: 500, SpentAt: c.At})
		s.wantBill("k Jan 1: 56")
		s.now += second
		s.do(wire.Op{Kind: wire.Reset, Key: "k"})
		s.take("k", 700)
		s.refund(500, soft)
		s.wantBill("k Jan 1: 700")
	},
	"the refund of a soft take whose process is ahead of the shard's clock": func(s *shop) {
		c := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: s.m.store.Now().Wall + second/4, Cost: 5}
		s.refund(5, wire.Result{Receipt: c.Receipt("p", "k")})
		s.now += second
		s.do(wire.Op{Kind: wire.Sync, Key: "k", Cost: 30, SpentAt: c.At})
		s.wantBill("k Jan 1: 25")
	},
	"syncs after the key has left memory for good": func(s *shop) {
		s.take("k", 5)
		sync := wire.Op{Kind: wire.Sync, Key: "k", Cost: 100, SpentAt: s.m.store.Now().Wall}
		s.override("k", withLimits(api.Limit{Name: "hour", Algorithm: api.AlgorithmConcurrency, Max: 1}))
		s.do(sync)
		s.applyOp(0, policy.Unknown("p"), sync)
		s.wantBill("k Jan 1: 205")
	},
	"a purge": func(s *shop) {
		res := s.take("k", 900)
		s.hold(wire.Reserve, 1)
		s.apply(EncodePurge(0, "p", s.doc.Revision-1)) // from before the policy was created again
		s.wantBill("k Jan 1: 901")
		s.apply(EncodePurge(0, "p", s.doc.Revision+1))
		s.wantBill()
		testutil.Equal(s.t, "the memory", s.m.Stats().BucketMemory+s.m.Stats().CallerMemory+len(s.m.PolicyMemory()), 0)
		s.now += second
		s.take("k", 600)
		s.refund(900, res)
		s.wantBill("k Jan 1: 600")
	},
}

func TestBillsAreRight(t *testing.T) {
	for name, run := range bills {
		for _, format := range []uint8{4, header.Newest} {
			t.Run(fmt.Sprint(name, ", format ", format), func(t *testing.T) { run(newShop(t, format, monthly("bill", 1000, 12))) })
		}
	}
}

func TestAReceiptIsOnlyForItsKey(t *testing.T) {
	s := newShop(t, header.Newest, monthly("bill", 1000, 12))
	op := wire.Op{Kind: wire.Refund, Key: "other", Cost: 1, Receipt: s.take("k", 1).Receipt}
	testutil.Equal(t, "the problem", s.applyOp(0, s.set(), op).Code, api.InvalidRequest)
}

func TestUsageBlocksAndWarningsSurviveTheUpgradeToFormat4(t *testing.T) {
	limit := monthly("bill", 1000, 12)
	limit.WarnAt = "80%"
	s := newShop(t, 3, limit)
	s.doc.BlockFor = []api.Duration{api.Duration(time.Minute), api.Duration(time.Hour)}
	s.take("k", 700)
	s.now = untilFebruary
	commit := s.hold(wire.Reserve, 100)
	s.take("k", 850)
	testutil.Equal(t, "warnings before the upgrade", len(s.last.Events), 1)
	s.take("k", 999) // starts a block
	s.wantBill("k Jan 1: 700", "k Feb 1: 950")

	s.apply(ownAllSlots(4))
	s.wantBill("k Jan 1: 700", "k Feb 1: 950")
	wait := func(res wire.Result) time.Duration { return wire.FromMicros(res.Limits[1].ResetAfterUS) }
	testutil.Equal(t, "the rest of the block", wait(s.take("k", 1)), time.Minute)
	s.now += 60 * second
	commit(90)
	s.take("k", 1)
	testutil.Equal(t, "warnings after the upgrade", len(s.last.Events), 0)
	testutil.Equal(t, "the next block", wait(s.take("k", 999)), time.Hour)

	s.do(wire.Op{Kind: wire.Unblock, Key: "k"})
	testutil.Equal(t, "the block after an unblock", wait(s.take("k", 999)), time.Minute)
	s.wantBill("k Jan 1: 700", "k Feb 1: 941")
}

func heapBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestTheLedgerCountsItsRealSize(t *testing.T) {
	before := heapBytes()
	s := newShop(t, header.Newest, every(24*time.Hour, monthly("bill", 1000, 45)))
	var sets []*policy.Set
	var takes wire.Batch
	for i := range 1000 {
		own := withLimits(every(24*time.Hour, monthly("bill", int64(2000+i), 0)))
		sets = append(sets, policy.ResolveOverride(s.doc, own, header.Newest))
		takes.Add(wire.Op{Kind: wire.Take, Key: userKey(i), Cost: 1, PolicyIndex: i})
	}
	for n := range uint64(46) {
		s.apply(entryOf(n*day, &takes, sets...))
	}
	const emptyPages = 3 << 20 // each stripe of each table rounds up to whole pages
	if real, counted := heapBytes()-before, s.m.Stats().BucketMemory; real > counted+emptyPages || real < counted {
		t.Errorf("the shard uses %d bytes, and counts %d", real, counted)
	}
	runtime.KeepAlive(s)
}

func TestEditsOfOtherKeysMakeNoSets(t *testing.T) {
	s := newShop(t, header.Newest, monthly("bill", 1000, 12))
	for i := range 100 {
		s.override("vip", withLimits(monthly("bill", int64(2000+i), 0)))
		s.take("vip", 1)
		s.do(wire.Op{Kind: wire.Take, Key: userKey(i), Cost: 1, RequestID: userKey(i)})
	}
	testutil.Equal(t, "sets", s.m.Stats().Sets, 2)
}
