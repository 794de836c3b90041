package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// prepaid returns a policy with credits and a daily allowance.
func prepaid(name string, revision uint64, allowance int64, others ...wire.Limit) *policy.Set {
	return policy.NewSet(wire.LimitSet{Policy: name, Revision: revision, Limits: append(others, wire.Limit{
		Name: "day", Algorithm: wire.FixedWindow, Rate: allowance, Burst: allowance, PerNS: day, Keep: 100, Credits: true,
		WarnAt: 80, MoreWarnAt: [4]uint8{100},
	})})
}

func grantOp(key, id string, amount int64) wire.Op {
	return wire.Op{Kind: wire.AddCredits, Key: key, Grant: &wire.Grant{ID: id, Amount: amount}}
}

// withBudgets returns op for each key. The first has the first policy, and so on.
func withBudgets(op wire.Op, keys ...string) (ops []wire.Op) {
	for i, key := range keys {
		op.PolicyIndex, op.Key, op.Budget = i, key, wire.Budget{Index: uint8(i), Count: uint8(len(keys))}
		ops = append(ops, op)
	}
	return ops
}

// customers makes random requests of users, whose organizations have no allowance.
type customers struct {
	*rand.Rand
	now       uint64
	user, org *policy.Set
	holds     int
	later     [][]wire.Op // each refunds a take, or settles a reservation
}

func newCustomers(seed uint64) *customers {
	return &customers{Rand: rand.New(rand.NewPCG(seed, 0)), user: prepaid("user", 1, 50), org: prepaid("org", 1, 0)}
}

// step makes one request. apply returns the reply to an entry.
func (s *customers) step(apply func(entry []byte) []byte) {
	s.now += s.Uint64N(day / 30)
	org := fmt.Sprintf("{%d}", s.IntN(3))
	keys, op := []string{fmt.Sprint(org, s.IntN(2)), org}, take("", 1+s.Int64N(30))
	op.WantsReceipt, op.Priority = true, s.IntN(2) == 0
	var ops []wire.Op
	switch n := s.IntN(20); {
	case n == 0:
		s.user = prepaid("user", s.user.Revision+1, 50*s.Int64N(4), wire.Limit{Name: "b", Rate: 99, PerNS: day, Burst: 50, Headroom: 20})
	case n < 5:
		owner := min(1, s.IntN(3))
		op = grantOp(keys[owner], fmt.Sprint(s.IntN(200)), 1+s.Int64N(120))
		op.PolicyIndex, op.Grant.ExpiresAt = owner, s.Int64N(2)*int64(s.now+s.Uint64N(3*day))/second
		if ops = []wire.Op{op}; s.IntN(4) == 0 {
			op.Kind = wire.VoidCredits
			s.later = append(s.later, []wire.Op{op})
		}
	case n < 10 && len(s.later) > 0:
		i := len(s.later) - 1 - s.IntN(min(8, len(s.later)))
		ops = s.later[i]
		s.later = slices.Delete(s.later, i, i+1)
	case n < 14:
		s.holds++
		op.Kind, op.Hold = wire.Reserve, &wire.HoldArgs{ID: holdID(org, s.holds), TTLMS: api.MaxTTL, CancelOnExpiry: s.IntN(2) == 0}
		s.later = append(s.later, []wire.Op{holdOp(wire.CommitHold, org, s.holds, s.Int64N(60))})
	case n == 14:
		op.Overdraw = true
	}
	if ops == nil {
		op.RequestID = fmt.Sprint(s.now)
		ops = withBudgets(op, keys...)
	}

	results, _ := decodeReply(apply(entryOf(s.now, batchOf(ops...), s.user, s.org)))
	if ops[0].Kind == wire.Take && s.IntN(2) == 0 {
		refund := withBudgets(wire.Op{Kind: wire.Refund, Cost: 1 + s.Int64N(30)}, keys...)
		refund[0].Receipt, refund[1].Receipt = results[0].Receipt, results[1].Receipt
		s.later = append(s.later, refund)
	}
}

// totals are sums over all keys of a policy.
type totals struct{ used, fromCredits, spent, remaining, balance, debt, grants int64 }

func accountsOf(set *policy.Set, machines ...*Machine) (b totals) {
	for _, m := range machines {
		for stripe := range UsageStripes {
			list := m.ReadCredits(set, "", 0, stripe)
			b.balance, b.debt = b.balance+list.Balance, b.debt+list.Debt
			for _, g := range list.Grants {
				b.spent, b.remaining, b.grants = b.spent+g.Spent, b.remaining+max(0, g.Remaining), b.grants+1
			}
		}
		reader := m.ReadUsage(set, "", m.store.Timestamp)
		for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
			for _, u := range rows {
				if u.LimitName == "day" {
					b.used, b.fromCredits = b.used+u.Used, b.fromCredits+u.FromCredits
				}
			}
		}
	}
	return b
}

func TestEveryServedTokenIsPaidOrOwed(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(3, 10) {
		s, r, restarted := newCustomers(seed+round), newRig(t), newRig(t)
		for range 20 {
			before, capture := takeSnapshot(t, r.m), r.m.Capture()
			for range 30 {
				s.step(func(entry []byte) []byte {
					restarted.apply(entry)
					if r.apply(entry); !reflect.DeepEqual(r.last, restarted.last) {
						t.Fatalf("round %d, entry %d: a restart has changed the answer", round, r.index)
					}
					return r.last.Replies[0]
				})
			}
			var captured bytes.Buffer
			must(capture.WriteTo(&captured))
			capture.Release()
			restarted.restart()
			testutil.Equal(t, "the capture is unchanged", bytes.Equal(captured.Bytes(), before), true)
			testutil.Equal(t, "the replicas are equal", bytes.Equal(takeSnapshot(t, r.m), takeSnapshot(t, restarted.m)), true)
			testutil.Equal(t, "memory", restarted.m.Stats().BucketMemory, r.m.Stats().BucketMemory)

			org, users := accountsOf(s.org, r.m), accountsOf(s.user, r.m)
			if org.used != org.spent+org.debt || org.used != users.used || org.balance != org.remaining ||
				org.fromCredits != org.spent {
				t.Fatalf("round %d, entry %d: the organizations have %+v, and their users %+v", round, r.index, org, users)
			}
		}
	}
}

func TestCreditsSurviveARestoreAndAForkButNotAPurge(t *testing.T) {
	s, r := newCustomers(testutil.Seed(t)), newRig(t)
	for range 300 {
		s.step(func(entry []byte) []byte { return r.apply(entry)[0] })
	}
	for i := range 1000 { // more than fit into a chunk
		r.applyBatch(s.now, batchOf(grantOp("regular", fmt.Sprint(strings.Repeat("x", 250), i), 2), take("regular", 2)), s.org)
	}
	want := accountsOf(s.org, r.m)

	restored := restoreBackup(t, s.Rand, r.m, 2, 0, int64(s.now))
	testutil.Equal(t, "after a restore", accountsOf(s.org, restored[1].m, restored[2].m), want)

	slot := api.Slot("{1}")
	r.apply(EncodeFork(s.now, Fork{Version: 2, Child: 9, From: slot, To: slot}))
	testutil.Equal(t, "after a fork", accountsOf(s.org, r.m, r.last.Forked.Machine), want)
	testutil.Equal(t, "the child has grants", accountsOf(s.org, r.last.Forked.Machine).grants > 0, true)

	r.apply(EncodePurge(s.now, "org", 1))
	testutil.Equal(t, "after a purge", accountsOf(s.org, r.m), totals{})
	testutil.Equal(t, "its memory", r.m.PolicyMemory()["org"], 0)
}

func TestAGrantNeedsRoomButItsDuplicateDoesNot(t *testing.T) {
	r, set := newRig(t), prepaid("p", 1, 0)
	for i := range api.MaxLiveGrants {
		testutil.Equal(t, "balance", r.applyOp(0, set, grantOp("k", fmt.Sprint(i), 1)).Credits, int64(i+1))
	}
	testutil.Equal(t, "one too many", r.applyOp(0, set, grantOp("k", "more", 1)).Code, api.Conflict)

	r.apply(EncodeMemoryLimit(0, 1))
	testutil.Equal(t, "without memory", r.applyOp(0, set, grantOp("other", "0", 1)).Code, api.Conflict)
	testutil.Equal(t, "duplicate", r.applyOp(0, set, grantOp("k", "0", 1)).Duplicate, true)
	testutil.Equal(t, "a take", r.applyOp(0, set, take("k", 100)).Status, wire.StatusAllowed)

	r.apply(EncodeTick(200 * day))
	testutil.Equal(t, "memory, much later", r.m.PolicyMemory()["p"], 0)
}

func TestAGrantWaitsForTheDiskEvenIfTakesDoNot(t *testing.T) {
	set := prepaid("p", 1, 0)
	testutil.Equal(t, "a take", MustSync(entryOf(0, batchOf(take("k", 1)), set)), false)
	testutil.Equal(t, "a grant", MustSync(entryOf(0, batchOf(take("k", 1), grantOp("k", "a", 1)), set)), true)
}

// BenchmarkApplyBudgets compares credits and three budgets with single takes. The cases alternate, so that the
// machine's noise affects all alike.
func BenchmarkApplyBudgets(b *testing.B) {
	bucket := wire.Limit{Name: "l", Rate: 1, PerNS: day, Burst: 1e12}
	kept := wire.Limit{Name: "l", Algorithm: wire.FixedWindow, Rate: 1e12, PerNS: day, Burst: 1e12, Keep: 12}
	credits := wire.Limit{Name: "l", Algorithm: wire.FixedWindow, PerNS: day, Keep: 12, Credits: true}
	cases := []struct {
		limit   wire.Limit
		budgets int
		rig     *rig
		entry   []byte
		time    float64
	}{{limit: bucket, budgets: 1}, {limit: bucket, budgets: 3}, {limit: kept, budgets: 1}, {limit: kept, budgets: 3}, {limit: credits, budgets: 1}}
	for i := range cases {
		c, set, ops := &cases[i], setOf(cases[i].limit), []wire.Op(nil)
		c.rig = newRig(b)
		for n := range 1000 {
			org := fmt.Sprintf("{%08d}", n)
			op := wire.Op{Kind: wire.Take, Key: org + "ann", Cost: 1, WantsReceipt: true}
			if c.rig.applyOp(0, set, grantOp(op.Key, "a", 1e12)); c.budgets == 1 {
				ops = append(ops, op)
			} else {
				ops = append(ops, withBudgets(op, op.Key, org+"red", org)...)
			}
		}
		c.entry = entryOf(1, batchOf(ops...), set, set, set)
	}
	for b.Loop() {
		for i := range cases {
			c, start := &cases[i], b.Elapsed()
			c.rig.apply(c.entry)
			c.time += float64(b.Elapsed() - start)
		}
	}
	b.ReportMetric(cases[1].time/cases[0].time, "budgets/plain")
	b.ReportMetric(cases[3].time/cases[2].time, "budgets/keep")
	b.ReportMetric(cases[4].time/cases[2].time, "credits/keep")
}
