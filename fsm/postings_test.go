package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// These tests cover the parts of accounting that internal/test/invariants can't reach through the HTTP API.

// paid says how a row was paid.
type paid struct{ included, credits, owed, overage int64 }

// byMonth has the rows of a key by the first three letters of their month.
type byMonth = map[string]paid

func withCredits(l api.Limit) api.Limit {
	l.Credits = true
	return l
}

// wantPaid compares the rows of a key, added up over some shards. It restarts them first.
func (s *shop) wantPaid(key string, want byMonth, shards ...*rig) {
	s.t.Helper()
	if shards == nil {
		shards = []*rig{s.rig}
	}
	got := byMonth{}
	for _, r := range shards {
		r.apply(EncodeTick(s.now))
		r.restart()
		reader := r.m.ReadUsage(s.set(), "", s.now)
		for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
			for _, u := range rows {
				if u.Key != key {
					continue
				}
				month := monthOf(u.Start)
				sum := got[month]
				got[month] = paid{
					sum.included + u.Used - u.FromCredits - u.Owed - u.Overage,
					sum.credits + u.FromCredits, sum.owed + u.Owed, sum.overage + u.Overage,
				}
			}
		}
	}
	maps.DeleteFunc(got, func(_ string, p paid) bool { return p == paid{} })
	if !maps.Equal(got, want) {
		s.t.Errorf("the rows of %q are %+v, want %+v", key, got, want)
	}
}

func monthOf(wall int64) string { return time.Unix(0, wall).UTC().Format("Jan") }

func (s *shop) wantWallet(balance, debt int64) {
	s.t.Helper()
	list, _ := s.m.ReadCreditsFrom(s.set(), CreditQuery{Key: "k"}, s.now, 0)
	testutil.Equal(s.t, "the balance and the debt", [2]int64{list.Balance, list.Debt}, [2]int64{balance, debt})
}

func (s *shop) overdraw(cost int64) wire.Result {
	return s.do(wire.Op{Kind: wire.Take, Key: "k", Cost: cost, Overdraw: true})
}

// restoreElsewhere restores the shard into a cluster with another secret, and returns that cluster's shards.
func (s *shop) restoreElsewhere(shards int, secret wire.Secret) family {
	wall := store.MomentAt(s.now, s.m.store.WallOffset).Wall
	testutil.Must(s.t, s.m.PassTime(nil, wall))
	all := family(restoreBackup(s.t, rand.New(rand.NewPCG(1, 2)), s.m, shards, s.now, wall)[1:])
	for _, r := range all {
		r.apply(EncodeSecret(0, secret))
	}
	s.useShardOf("k", all)
	s.now = s.m.store.Timestamp + second
	return all
}

func (s *shop) useShardOf(key string, all family) { s.rig = all[all.owner(api.Slot(key))] }

// moves are the ways in which the key "k" gets into another machine.
var moves = map[string]func(s *shop){
	"a restart": func(s *shop) { s.restart() },
	"a fork": func(s *shop) {
		all := family{s.rig}
		all.fork(s.now, api.Slot("k"), api.Slot("k"))
		s.useShardOf("k", all)
	},
	"a restore":                      func(s *shop) { s.restoreElsewhere(3, wire.Secret{1}) },
	"a restore into another cluster": func(s *shop) { s.restoreElsewhere(3, wire.Secret{2}) },
	"two restores into other clusters": func(s *shop) {
		s.restoreElsewhere(1, wire.Secret{2})
		s.restoreElsewhere(2, wire.Secret{3})
	},
}

func TestAReceiptRefundsOnceWhereverItsKeyMoves(t *testing.T) {
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, header.Newest, withCredits(monthly("bill", 100, 12)))
			s.do(grantOp("k", "a", 200))
			whole, half, untouched := s.take("k", 60), s.take("k", 80), s.take("k", 90)
			committed := s.hold(wire.Reserve, 10)(200)
			s.refund(60, whole)
			s.refund(40, half)
			s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 200, owed: 30}})

			move(s)
			for range 2 {
				for _, taken := range []wire.Result{whole, half, untouched} {
					s.refund(999, taken)
				}
				s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 100}})
			}
			later := s.take("k", 5)
			for range 2 {
				s.refund(999, committed)
				s.wantPaid("k", byMonth{"Jan": {included: 5}})
			}
			s.refund(5, later)
			s.wantWallet(200, 0)
			s.wantLeft(300)
		})
	}
}

func TestAReceiptOfAnotherClusterIsRefused(t *testing.T) {
	s, other := newShop(t, header.Newest, monthly("bill", 100, 12)), newShop(t, 4, monthly("bill", 100, 12))
	other.apply(ownAllSlots(header.Newest))
	other.apply(EncodeSecret(0, wire.Secret{2}))
	s.take("k", 50)
	op := wire.Op{Kind: wire.Refund, Key: "k", Cost: 50, Receipt: other.take("k", 50).Receipt}
	testutil.Equal(t, "the problem", s.applyOp(s.now, s.set(), op).Code, api.InvalidRequest)
	s.wantPaid("k", byMonth{"Jan": {included: 50}})
}

func TestATakeFromOverflowIsRefundedOnceAfterARestore(t *testing.T) {
	s := newShop(t, header.Newest, monthly("bill", 1000, 12))
	s.doc.MaxKeys = 1
	s.take("k", 1)
	taken := map[string]wire.Result{}
	for i := range 6 {
		taken[userKey(i)] = s.take(userKey(i), 10)
	}
	refund := func(key string, cost int64) {
		s.do(wire.Op{Kind: wire.Refund, Key: key, Cost: cost, Receipt: taken[key].Receipt})
	}
	for key := range taken {
		refund(key, 4)
	}
	s.take("not refunded", 7)
	s.wantPaid("", byMonth{"Jan": {included: 43}})

	all := s.restoreElsewhere(3, wire.Secret{2})
	for _, key := range slices.Sorted(maps.Keys(taken)) {
		s.useShardOf(key, all)
		refund(key, 10)
		refund(key, 10)
	}
	s.wantPaid("", byMonth{"Jan": {included: 7}}, all...)
}

func TestAKeyRemembersItsLatestThousandRefunds(t *testing.T) {
	s := newShop(t, header.Newest, monthly("bill", 1e6, 12))
	s.take("k", 50_000)
	var taken []wire.Result
	refundMore := func(n int) (memory int) {
		for range n {
			s.now += millisecond
			taken = append(taken, s.take("k", 2))
			s.refund(2, taken[len(taken)-1])
		}
		return s.m.Stats().BucketMemory
	}
	none, full := refundMore(0), refundMore(3000)
	testutil.Between(t, "the memory for the refunds", full-none, 1000, 200_000)
	testutil.Between(t, "the memory after as many again", refundMore(3000)-none, 1000, (full-none)*3/2)
	s.restart()

	for i, res := range taken {
		again := s.applyOp(s.now, s.set(), wire.Op{Kind: wire.Refund, Key: "k", Cost: 2, Receipt: res.Receipt})
		isRefused := again.Status == wire.StatusError
		switch {
		case i == 0 && !isRefused:
			t.Error("the oldest receipt is accepted")
		case i >= len(taken)-1000 && isRefused:
			t.Fatalf("receipt %d of %d is refused: %s", i, len(taken), again.Detail)
		}
	}
	s.wantPaid("k", byMonth{"Jan": {included: 50_000}})
	s.wantLeft(950_000)
}

// softTake returns the answer to a take that a soft bucket decides now, and the sync that reports it.
func (s *shop) softTake(cost int64) (wire.Result, wire.Op) {
	wall := store.MomentAt(s.now, s.m.store.WallOffset).Wall
	c := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: wall, Cost: cost}
	return wire.Result{Receipt: c.Receipt("p", "k")}, wire.Op{Kind: wire.Sync, Key: "k", Cost: cost, SpentAt: wall}
}

func TestRefundsOfTakesFromMemory(t *testing.T) {
	for name, run := range map[string]func(s *shop){
		"after the report": func(s *shop) {
			soft, report := s.softTake(1300)
			s.do(report)
			s.refund(200, soft)
			s.wantPaid("k", byMonth{"Jan": {included: 1000, overage: 100}})
			s.refund(400, soft)
			s.wantPaid("k", byMonth{"Jan": {included: 700}})
			s.wantLeft(300)
		},
		"before the report": func(s *shop) {
			s.take("k", 56)
			soft, report := s.softTake(500)
			s.refund(200, soft)
			s.wantPaid("k", byMonth{"Jan": {included: 56}})
			s.do(report)
			s.wantPaid("k", byMonth{"Jan": {included: 356}})
			s.wantLeft(644)
		},
		"after the window": func(s *shop) {
			soft, report := s.softTake(500)
			s.do(report)
			s.now = untilFebruary
			s.take("k", 30)
			s.refund(200, soft)
			s.wantPaid("k", byMonth{"Jan": {included: 300}, "Feb": {included: 30}})
			s.wantLeft(970)
		},
		"never reach a take of the store": func(s *shop) {
			soft, report := s.softTake(100)
			s.do(report)
			s.take("k", 300)
			for range 5 {
				s.refund(100, soft)
			}
			s.take("k", 200)
			s.wantPaid("k", byMonth{"Jan": {included: 500}})
			s.wantLeft(500)
		},
		"from a lease": func(s *shop) {
			lease := s.do(holdOp(wire.Lease, "k", 1, 90))
			s.do(holdOp(wire.CommitHold, "k", 1, 40))
			s.take("k", 300)
			s.refund(15, lease)
			s.wantPaid("k", byMonth{"Jan": {included: 325}})
			for range 5 {
				s.refund(40, lease)
			}
			s.wantPaid("k", byMonth{"Jan": {included: 300}})
			s.wantLeft(700)
		},
		"the refund of a soft take whose process is already in the next window": func(s *shop) {
			s.now = untilFebruary - second/4
			s.apply(EncodeTick(s.now))
			c := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: s.m.store.Now().Wall + second/2, Cost: 5}
			s.refund(5, wire.Result{Receipt: c.Receipt("p", "k")})
			s.now += second
			s.do(wire.Op{Kind: wire.Sync, Key: "k", Cost: 30, SpentAt: c.At})
			s.wantPaid("k", byMonth{"Feb": {included: 25}})
			s.wantLeft(975)
		},
	} {
		t.Run(name, func(t *testing.T) { run(newShop(t, header.Newest, monthly("bill", 1000, 12))) })
	}
}

// Each case begins in format 4, with an allowance of 100.
var upgradesToFormat5 = map[string]func(s *shop){
	"grants and a receipt": func(s *shop) {
		s.do(grantOp("k", "a", 30))
		s.do(grantOp("k", "b", 100))
		s.take("k", 90)
		old := s.take("k", 60)
		s.upgrade(5)
		s.wantWallet(80, 0)
		s.take("k", 10)
		s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 60}})
		s.refund(60, old)
		s.wantPaid("k", byMonth{"Jan": {included: 100}})
		s.wantWallet(130, 0)
	},
	"an old receipt can't reach a later take": func(s *shop) {
		s.do(grantOp("k", "a", 500))
		old := s.take("k", 120)
		s.upgrade(5)
		s.now += second
		s.take("k", 300)
		for range 5 {
			s.refund(120, old)
		}
		s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 200}})
		s.wantWallet(300, 0)
	},
	"a receipt of an earlier window": func(s *shop) {
		s.do(grantOp("k", "a", 100))
		old := s.take("k", 160)
		s.now = untilFebruary
		s.take("k", 20)
		s.upgrade(5)
		s.refund(160, old)
		s.wantWallet(100, 0)
		s.wantLeft(180)
	},
	"a debt that a grant pays": func(s *shop) {
		s.overdraw(350)
		s.upgrade(5)
		s.wantWallet(0, 250)
		testutil.Equal(s.t, "a take", s.take("k", 1).Status, wire.StatusDenied)
		s.do(grantOp("k", "a", 300))
		s.wantWallet(50, 0)
		s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 250}})
	},
	"a debt that later allowances pay": func(s *shop) {
		s.overdraw(250)
		s.now = untilFebruary
		s.apply(EncodeTick(s.now))
		s.upgrade(5)
		s.wantWallet(0, 50)
		s.wantLeft(0)
		s.now += 28 * day
		s.wantLeft(50)
		s.wantWallet(0, 0)
	},
	"a debtor whose bucket was swept gets a larger plan": func(s *shop) {
		s.overdraw(2100)
		s.now = untilFebruary + 60*day
		s.apply(EncodeTick(s.now))
		testutil.Equal(s.t, "the buckets in April", s.m.store.Len(), 0)
		s.edit(func() { s.upgrade(5) })
		s.edit(func() { s.doc.Limits[0].Rate = 300 })
		s.now += 62 * day
		s.apply(EncodeTick(s.now))
		s.wantWallet(0, 2000-2*100-3*300)
	},
	"a debt that is refunded": func(s *shop) {
		old := s.overdraw(350)
		s.upgrade(5)
		s.refund(300, old)
		s.wantWallet(0, 0)
		s.wantPaid("k", byMonth{"Jan": {included: 50}})
		s.wantLeft(50)
	},
	"open reservations": func(s *shop) {
		s.do(grantOp("k", "a", 1000))
		first, second, third := s.hold(wire.Reserve, 100), s.hold(wire.Reserve, 100), s.hold(wire.Reserve, 10)
		s.upgrade(5)
		s.restart()
		first(5)
		second(60)
		s.wantWallet(1000, 0)
		committed := third(50)
		s.wantPaid("k", byMonth{"Jan": {included: 100, credits: 15}})
		s.refund(50, committed)
		s.wantPaid("k", byMonth{"Jan": {included: 65}})
		s.wantLeft(1035)
	},
	"a reservation of an earlier window": func(s *shop) {
		s.do(grantOp("k", "a", 1000))
		s.now = untilFebruary - second
		commit := s.hold(wire.Reserve, 150)
		s.now += second
		s.apply(EncodeTick(s.now))
		s.upgrade(5)
		commit(20)
		s.wantWallet(1000, 0)
		s.wantLeft(1100)
	},
}

func TestTheAccountsSurviveTheUpgradeToFormat5(t *testing.T) {
	for name, run := range upgradesToFormat5 {
		for _, keep := range []int64{12, 0} {
			t.Run(fmt.Sprint(name, ", keep ", keep), func(t *testing.T) {
				run(newShop(t, 4, withCredits(monthly("bill", 100, keep))))
			})
		}
	}
}

// The upgrade comes in the middle of random requests, so that grants, debts, reservations and receipts are from both formats.
func TestReplicasAgreeAndTheAccountsAddUpAcrossTheUpgradeToFormat5(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(2, 6) {
		s, steady, restarting := newCustomers(seed+round), newShop(t, 4), newShop(t, 4)
		for step := range 400 {
			if step == 150 {
				before := accountsOf(s.org, steady.m)
				steady.upgrade(5)
				restarting.upgrade(5)
				testutil.Equal(t, "the books after the upgrade", accountsOf(s.org, steady.m), before)
			}
			s.step(func(entry []byte) []byte {
				reply := steady.apply(entry)[0]
				if !bytes.Equal(restarting.apply(entry)[0], reply) {
					t.Fatalf("round %d, step %d: a restart has changed the answer", round, step)
				}
				return reply
			})
			if step%10 != 9 {
				continue
			}
			restarting.restart()
			if !bytes.Equal(takeSnapshot(t, steady.m), takeSnapshot(t, restarting.m)) {
				t.Fatalf("round %d, step %d: the snapshots differ", round, step)
			}
			testutil.Equal(t, "memory", restarting.m.Stats().BucketMemory, steady.m.Stats().BucketMemory)
			if org := accountsOf(s.org, steady.m); org.used != org.spent+org.debt || org.fromCredits != org.spent {
				t.Fatalf("round %d, step %d: the organizations have %+v", round, step, org)
			}
		}
	}
}

func TestARowWithOnlyIncludedTokensNeedsNoMoreMemoryThanInFormat4(t *testing.T) {
	for _, limit := range []api.Limit{monthly("bill", 1000, 12), withCredits(monthly("bill", 1000, 12))} {
		memory := func(format uint8) int {
			s := newShop(t, format, limit)
			s.take("k", 1) // the set is not part of the comparison
			before := s.m.Stats().BucketMemory
			for month := range uint64(3) {
				s.applyBatch(month*31*day, takesOf(500, 7, userKey), s.set())
			}
			testutil.Equal(t, "the format", s.m.store.Format, format)
			return s.m.Stats().BucketMemory - before
		}
		testutil.Between(t, "the memory in format 5", memory(5), 1, memory(4))
	}
}

func TestALeaseFromBeforeANewPeriodTakesNothingFromIt(t *testing.T) {
	for name, end := range map[string]func(s *shop, report func(int64) wire.Result){
		"reported": func(_ *shop, report func(int64) wire.Result) { report(350) },
		"expired":  func(s *shop, _ func(int64) wire.Result) { s.now += 25 * 3600 * second; s.take("other", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, header.Newest, monthly("month", 1000, 12))
			s.doc.Plans = map[string][]api.Limit{"free": {}}
			report := s.hold(wire.Lease, 400)
			s.now += second
			s.override("k", &api.Override{Plan: "free", StartsOn: 10})
			s.wantLeft(600)
			end(s, report)
			s.wantLeft(1000)
		})
	}
}
