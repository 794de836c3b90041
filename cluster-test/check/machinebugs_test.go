package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// machineBugs lists bugs, and the violations that each one must cause.
var machineBugs = []struct {
	name  string
	fast  int64
	world func() setup // nil means right(2)
	m     brokenMachine
	want  []Kind
}{
	{name: "sometimes charges an entry twice", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: func(m *brokenMachine, index uint64, entry []byte) {
			if sometimes(m, entry) {
				m.applyUnlogged(index, rebuild(m.t, entry, anonymous))
			}
		}}},
	{name: "sometimes loses the charges of an entry", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: func(m *brokenMachine, _ uint64, entry []byte) {
			if sometimes(m, entry) {
				m.kept = m.snapshot()
			}
		}}},
	{name: "restores snapshots without request ids", want: []Kind{DoubleCharge}, m: brokenMachine{
		change: func(m *brokenMachine, g *logGroup) {
			for i := range g.ops {
				if g.ops[i].requestID != "" {
					g.ops[i].requestID += fmt.Sprint("/", m.restarts())
				}
			}
		}}},
	{name: "restores snapshots without sessions", want: []Kind{DoubleCharge}, m: brokenMachine{
		change: func(m *brokenMachine, g *logGroup) { g.session[15] ^= byte(m.restarts()) }}},
	{name: "ignores request ids", want: []Kind{DoubleCharge}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.requestID = "" })}},
	{name: "ignores sessions", want: []Kind{DoubleCharge}, m: brokenMachine{
		change: func(_ *brokenMachine, g *logGroup) { g.seq, g.acked = 0, 0 }}},
	{name: "refills twice", world: hotKeysSetup, want: []Kind{WrongAnswer, OverAdmitted}, m: brokenMachine{
		speed: 2}},
	{name: "forgets the time of the last entry when it restarts", want: []Kind{TimeWentBack, WrongAnswer}, m: brokenMachine{
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			if m.rnd.IntN(10) == 0 {
				for _, r := range replies {
					retime(r, 1e9)
				}
			}
		}}},
	{name: "has a clock that is 2 % fast", fast: 2, want: []Kind{TimeRanAhead}},
	{name: "has a clock that is twice as fast", fast: 100, world: hotKeysSetup, want: []Kind{TimeRanAhead, OverAdmitted}},
	{name: "charges only a part of an atomic batch", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: func(_ *brokenMachine, g *logGroup) { g.atomic = false }}},
	{name: "fills the bucket when a policy changes", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).resetRevisedBuckets}},
	{name: "ignores refunds", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: func(m *brokenMachine, g *logGroup) {
			if len(g.ops) == 1 && g.ops[0].kind == Refund {
				m.kept = m.snapshot()
			}
		}}},
	{name: "charges one token too many", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.cost++ }, Take)}},
	{name: "uses one bucket for all keys with the same tag", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.key = op.key[:min(3, len(op.key))] })}},
	{name: "allows everything", world: hotKeysSetup, want: []Kind{OverAdmitted, WrongAnswer, NotLinearizable}, m: brokenMachine{
		after: (*brokenMachine).admitAll}},
	{name: "ignores max_keys", world: crowdedSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		change: func(*brokenMachine, *logGroup) {}}}, // without max_keys, because setOf doesn't know it
	{name: "allows everything in overflow buckets", world: crowdedSetup, want: []Kind{OverAdmitted, WrongAnswer}, m: brokenMachine{
		after: (*brokenMachine).admitAll}},
	{name: "does not charge leases", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).repay,
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachNewLease(entry, replies, func(op *logOp, granted int64) { m.debts = append(m.debts, repayment{op, granted, 0}) })
		}}},
	{name: "returns the rest of a lease twice", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: func(m *brokenMachine, index uint64, entry []byte) {
			m.repay(index, entry)
			m.eachEndedLease(entry, func(op, made *logOp, granted int64) {
				m.debts = append(m.debts, repayment{made, max(0, granted-op.cost), 0})
			})
		},
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachNewLease(entry, replies, func(op *logOp, granted int64) {})
		}}},
	{name: "returns the tokens of expired leases", want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).repay,
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachNewLease(entry, replies, func(op *logOp, granted int64) {
				m.debts = append(m.debts, repayment{op, granted, stampOf(entry) + uint64(op.ttl)*1e6})
			})
		}}},
	{name: "refills a bucket with leases too much", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.ttl = 1 }, Lease)}},
	{name: "does not charge tokens that a sync reports", want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.cost = 0 }, Sync)}},
	{name: "charges reservations twice", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		before: func(m *brokenMachine, index uint64, entry []byte) {
			if isTakes(entry) {
				m.applyUnlogged(index, rebuild(m.t, entry, func(g *logGroup) {
					anonymous(g)
					g.atomic = false
					for i := range g.ops {
						if g.ops[i].kind != Reserve {
							g.ops[i] = logOp{kind: Peek, set: anySet, key: "k"}
						}
						g.ops[i].hold[15] ^= 0xff
					}
				}))
			}
		}}},
	{name: "returns the tokens of cancelled reservations twice", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).repay,
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.repaySettled(entry, replies, func(op, _ *logOp, out *wire.HoldOutcome) int64 {
				if op.kind == Cancel {
					return out.Refunded
				}
				return 0
			})
		}}},
	{name: "does not return the rest of a reservation", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).repay,
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.repaySettled(entry, replies, func(op, _ *logOp, out *wire.HoldOutcome) int64 {
				if op.kind == Commit {
					return -out.Refunded
				}
				return 0
			})
		}}},
	{name: "lets a commit owe more than one burst", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		before: (*brokenMachine).repay,
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.repaySettled(entry, replies, func(op, made *logOp, out *wire.HoldOutcome) int64 {
				return min(0, made.cost+out.Charged-op.cost)
			})
		}}},
	{name: "never settles expired reservations", world: holdsSetup, want: []Kind{WrongAnswer, OtherPlace}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.ttl = api.MaxTTL }, Reserve)}},
	{name: "commits expired reservations instead of cancelling them", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.rule = 0 })}},
	{name: "commits cancelled reservations", world: holdsSetup, want: []Kind{OtherPlace}, m: brokenMachine{
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
				if op.kind == Commit && res.Code == api.AlreadySettled {
					*res = wire.Result{Status: wire.StatusSettled, Hold: &wire.HoldOutcome{Committed: op.cost}}
				}
			})
		}}},
	{name: "reports a repeated commit as the first", world: holdsSetup, want: []Kind{OtherPlace}, m: brokenMachine{
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
				res.Duplicate = res.Duplicate && op.kind != Commit
			})
		}}},
	{name: "does not expire permits in time", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.ttl = api.MaxTTL }, Acquire)}},
	{name: "renews expired permits", world: holdsSetup, want: []Kind{OtherPlace}, m: brokenMachine{
		after: func(m *brokenMachine, entry []byte, replies [][]byte) {
			m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
				if op.kind == Renew && res.Code == api.AlreadySettled {
					*res = wire.Result{Status: wire.StatusRenewed}
				}
			})
		}}},
	{name: "does not renew permits", world: holdsSetup, want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.ttl = 1 }, Renew)}},
	{name: "grants more permits than slots", world: holdsSetup, want: []Kind{OverAdmitted, WrongAnswer}, m: brokenMachine{
		before: func(m *brokenMachine, index uint64, entry []byte) {
			var b wire.Batch
			for id, h := range m.made {
				if h.op.kind == Acquire {
					b.Add(wire.Op{Kind: wire.Release, Hold: &wire.Hold{ID: id}})
				}
				delete(m.made, id)
			}
			if b.N > 0 {
				var e fsm.EntryWriter
				e.Add(&b, nil)
				m.applyUnlogged(index, e.Seal(stampOf(entry)))
			}
		},
		after: (*brokenMachine).recordHolds}},
	{name: "allows the tokens of a window twice", world: steadyCalendar, want: []Kind{WrongAnswer, OverAdmitted}, m: brokenMachine{
		before: func(m *brokenMachine, index uint64, entry []byte) {
			if isTakes(entry) && m.rnd.IntN(4) == 0 {
				m.applyUnlogged(index, forgetAll(m.t, entry))
			}
		}}},
	{name: "refunds tokens of an earlier window", world: steadyCalendar, want: []Kind{WrongAnswer}, m: brokenMachine{
		change: changeOps(func(op *logOp) { op.cost *= 2 }, Refund)}},
	{name: "does not ignore clock jumps", world: steadyCalendar, want: []Kind{WrongAnswer}, m: brokenMachine{
		jumps: true}},
	{name: "does not charge takes that wait", world: steadyCalendar, want: []Kind{WrongAnswer, OverAdmitted}, m: brokenMachine{
		change: func(m *brokenMachine, g *logGroup) {
			if slices.ContainsFunc(g.ops, func(op logOp) bool { return op.maxWait > 0 }) {
				m.kept = m.snapshot()
			}
		}}},
}

func TestBugsInTheStateMachineAreFound(t *testing.T) {
	for _, fault := range machineBugs {
		t.Run(fault.name, func(t *testing.T) {
			for seed := range uint64(8) {
				world := defaultSetup(2)
				if fault.world != nil {
					world = fault.world()
				}
				steps := 1200
				if world.holding {
					steps = 2400
				}
				world.fast = fault.fast
				world.machineOf = func(shard uint32) machine {
					m := fault.m
					m.t, m.inner, m.rnd = t, fsm.New(shard), rand.New(rand.NewPCG(seed, 3))
					return &m
				}
				w := newWorld(t, 2000+seed, world)
				r := Check(w.run(steps).input())
				for _, kind := range fault.want {
					if r.ByKind[kind] == 0 {
						t.Errorf("seed %d: not found as %s: %v", seed, kind, r.Err())
					}
				}
			}
		})
	}
}

// changeOps applies f to the operations of these kinds, or to all if there are no kinds.
func changeOps(f func(*logOp), kinds ...OpKind) func(*brokenMachine, *logGroup) {
	return func(_ *brokenMachine, g *logGroup) {
		for i := range g.ops {
			if kinds == nil || slices.Contains(kinds, g.ops[i].kind) {
				f(&g.ops[i])
			}
		}
	}
}

func isTakes(entry []byte) bool { return entry[1] == entryTakes }

func sometimes(m *brokenMachine, entry []byte) bool { return isTakes(entry) && m.rnd.IntN(100) < 6 }

func steadyCalendar() setup {
	s := calendarSetup()
	s.steady = true
	return s
}
