package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// spenders simulates processes that take from leases and soft buckets with package membucket. Some answers are lost.
type spenders struct {
	*world
	sets  map[string]*policy.Set
	procs []*spender
}

type spender struct {
	w      *spenders
	table  *membucket.Table
	asks   []*membucket.Request
	wake   int64
	onWake func()
	cut    bool // from the store
}

// Now implements [membucket.Clock].
func (p *spender) Now() time.Duration { return time.Duration(p.w.now) }

// AfterFunc implements [membucket.Clock]. A table has only one timer.
func (p *spender) AfterFunc(d time.Duration, f func()) (stop func()) {
	p.wake, p.onWake = p.w.now+int64(d), f
	return func() { p.wake = Forever }
}

var errCutOff = errors.New("cut off")

func newSpenders(t testing.TB, seed uint64) *spenders {
	w := &spenders{world: newWorld(t, seed, hotKeysSetup()), sets: map[string]*policy.Set{}}
	limits := func(rate, burst int64) []api.Limit {
		return []api.Limit{{Name: "l", Algorithm: "token_bucket", Rate: rate, Per: api.Duration(time.Second), Burst: burst}}
	}
	for _, doc := range []api.Policy{
		{Name: "leased", Mode: "leased", LeaseTTL: api.Duration(300 * time.Millisecond), Limits: limits(40, 60)},
		{Name: "soft", Mode: "soft", SyncInterval: api.Duration(50 * time.Millisecond), Limits: limits(5, 20)},
		{Name: "local", Mode: "strict", OnUnavailable: "local", Limits: limits(10, 10)},
		{Name: "open", Mode: "strict", OnUnavailable: "open", Limits: limits(10, 10)},
	} {
		doc.Enforcement = "enforce"
		if doc.OnUnavailable == "" {
			doc.OnUnavailable = "closed"
		}
		w.command(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
		set, ok := w.catalog.View().Policy(doc.Name)
		if !ok {
			t.Fatalf("there is no policy %s", doc.Name)
		}
		w.sets[doc.Name] = set
	}
	for range 3 {
		p := &spender{w: w, wake: Forever}
		p.table = membucket.NewTable(membucket.Config{
			Send: func(a *membucket.Request) { p.asks = append(p.asks, a) }, Clock: p,
			Random: w.rnd.Uint64,
		})
		w.procs = append(w.procs, p)
	}
	return w
}

// run makes takes, and at the end peeks at each shard.
func (w *spenders) run(takes int) *spenders {
	for range takes {
		w.advanceClock(8)
		for _, p := range w.procs {
			if w.chance(1) {
				p.cut = !p.cut
			}
			if w.now >= p.wake {
				p.wake = Forever
				p.onWake()
			}
			p.carry()
		}
		p := w.procs[w.rnd.IntN(len(w.procs))]
		policy := []string{"leased", "leased", "soft", "soft", "local", "open"}[w.rnd.IntN(6)]
		p.take(policy, fmt.Sprint("k", w.rnd.IntN(2)), 1+w.rnd.Int64N(3))
		w.advanceClock(2)
	}
	w.now += 2e9
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	for _, p := range w.procs {
		p.cut = false
		p.table.Close(noWait)
		p.carry()
	}
	for i := range 8 { // enough to reach each shard
		w.procs[0].ask(Op{Client: 1, Call: w.now, Kind: Take, Policy: "slow", Key: fmt.Sprint("end", i), Cost: 1}, true)
		w.advanceClock(2)
	}
	return w
}

func (w *spenders) input() Input {
	in := w.world.input()
	in.Instances, in.Silence = len(w.procs), time.Duration(w.now)
	return in
}

// carry sends requests to the store, and loses some answers.
func (p *spender) carry() {
	for len(p.asks) > 0 {
		a := p.asks[0]
		p.asks = p.asks[1:]
		if p.cut && p.w.chance(70) {
			a.End(errCutOff)
			continue
		}
		b := &wire.Batch{}
		ref := b.Ref(a.Policy)
		for _, op := range a.Ops {
			op.Policy = ref
			b.Add(op)
		}
		shard := p.w.groups[p.w.catalog.View().Route(api.Slot(a.Key))-1]
		var entry fsm.EntryWriter
		entry.Add(b, []*policy.Set{p.w.sets[a.Policy]})
		encoded := p.w.append(shard, entry.Seal(p.w.stamp(shard)))[0]
		if p.cut {
			a.End(errCutOff)
			continue
		}
		reply, err := wire.DecodeReply(encoded)
		if err != nil {
			p.w.t.Fatal(err)
		}
		for i := range a.Ops {
			var res wire.Result
			if ok, err := reply.Next(&res); !ok || err != nil {
				p.w.t.Fatal(err)
			}
			var set *wire.SetInfo
			if res.Status.HasLimits() {
				set = &reply.Sets[res.Set]
			}
			a.Result(i, set, &res)
		}
		a.End(nil)
	}
}

// take makes a take, which is decided from memory, by the log, or by a failure rule.
func (p *spender) take(name, key string, cost int64) {
	w, set := p.w, p.w.sets[name]
	op := Op{Client: len(w.h.Ops), Call: w.now, Kind: Take, Policy: name, Key: key, Cost: cost, Return: Forever, Outcome: Unknown}
	take := &wire.Op{Kind: wire.Take, Key: key, Cost: cost}
	for range 3 {
		out := p.table.Decide(name, take, &set.SetInfo)
		if out.Verdict != membucket.Wait {
			if p.decided(op, &out, map[wire.Mode]string{wire.ModeLeased: fromLease, wire.ModeSoft: fromSoft}[set.Mode]) {
				return
			}
			break
		}
		p.carry()
	}
	switch {
	case !p.cut:
		p.ask(op, true)
	case name == "open":
		w.advanceClock(1)
		op.Outcome, op.Return = Done, w.now
		op.Answer = &Answer{Allowed: true, Source: fromOpen, Revision: set.Revision, Commit: &api.Commit{}}
		p.rule(op)
	case name == "local":
		out := p.table.ApplyFailureRule(name, take, &set.SetInfo, 0)
		p.decided(op, &out, fromLocal)
	}
}

// ask sends an operation to the log. If heard is false, its answer is lost.
func (p *spender) ask(op Op, heard bool) {
	w := p.w
	shard := w.groups[w.catalog.View().Route(api.Slot(op.Key))-1]
	set, _ := w.catalog.View().Policy(op.Policy)
	b := &sentBatch{shard: shard, heard: heard, copies: 1, sets: []*policy.Set{set}, ops: []int{len(w.h.Ops)}}
	b.batch.Add(wire.Op{Kind: wire.Take, Policy: b.batch.Ref(op.Policy), Cost: op.Cost, Key: op.Key})
	if op.Client >= len(w.busy) {
		op.Client = 0
	}
	w.h.Ops = append(w.h.Ops, op)
	w.pending = append(w.pending, b)
	w.commitSome(shard, 100)
	w.busy[op.Client] = 0
}

// rule records a take that a failure rule allowed. It can be in the log, too.
func (p *spender) rule(op Op) {
	at := len(p.w.h.Ops)
	if p.w.chance(50) {
		p.ask(op, false)
	} else {
		p.w.h.Ops = append(p.w.h.Ops, op)
	}
	p.w.h.Ops[at] = op
}

func (p *spender) decided(op Op, out *membucket.Decision, source string) bool {
	if out.Verdict != membucket.Allowed && out.Verdict != membucket.Denied {
		return false
	}
	commit := out.State.Commit
	op.Outcome, op.Return = Done, p.w.now+1
	op.Answer = &Answer{Allowed: out.Verdict == membucket.Allowed, Source: source, Revision: out.State.Set.Revision, Commit: &commit}
	p.w.h.Ops = append(p.w.h.Ops, op)
	return true
}

func TestCorrectHistoriesWithTakesFromMemoryPass(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+12; seed++ {
		w := newSpenders(t, seed).run(1500)
		r := Check(w.input())
		if err := r.Err(); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		for _, source := range []string{fromLease, fromSoft, fromOpen, fromLocal} {
			if r.Elsewhere[source] == 0 {
				t.Errorf("seed %d: no take is from %s: %s", seed, source, r)
			}
		}
		if r.Leases < 5 {
			t.Errorf("seed %d: %d leases were spent from", seed, r.Leases)
		}
	}
}

func TestWrongTakesFromMemoryAreFound(t *testing.T) {
	var truths []*spenders
	for seed := range uint64(6) {
		truths = append(truths, newSpenders(t, 300+seed).run(1200))
	}
	from := func(source string) func(*Op) bool {
		return func(op *Op) bool { return op.offLog() && op.Answer.Allowed && op.Answer.Source == source }
	}
	again := func(l *liar, op *Op, n int64) { // adds n copies of op
		for range n {
			l.History.Ops = append(l.History.Ops, *op)
		}
	}
	for _, lie := range []struct {
		name string
		want Kind
		tell func(*liar)
	}{
		{"more spent than a lease has", OverSpent, func(l *liar) {
			op := l.op(from(fromLease))
			again(l, op, 61/op.Cost+1)
		}},
		{"spent what was given back", OverSpent, func(l *liar) {
			lent := map[commitKey]int64{}
			r := newChecker(*l.Input)
			for _, log := range merge(l.Replicas, r.report) {
				if log.group != 0 {
					rp := replay{c: r, o: newOracle(log.group)}
					rp.run(&log)
					for key, one := range r.lendings([][]*place{rp.places}).byPlace {
						if one.back > 0 {
							lent[key] = one.granted
						}
					}
				}
			}
			key := func(op *Op) commitKey { m := op.Answer.Commit; return commitKey{m.Shard, m.Index, m.Offset} }
			op := l.op(func(op *Op) bool { return from(fromLease)(op) && lent[key(op)] > 0 })
			granted := lent[key(op)]
			one := *op
			one.Cost = 1
			for i := range l.History.Ops {
				if o := &l.History.Ops[i]; from(fromLease)(o) && key(o) == key(&one) {
					granted -= o.Cost
				}
			}
			again(l, &one, granted) // now it is all spent, and no more than was granted
		}},
		{"spent when the lease was over", OverSpent, func(l *liar) {
			op := l.op(from(fromLease))
			op.Call, op.Return = op.Call+3600e9, op.Return+3600e9
		}},
		{"spent from a lease that is in no log", LostCharge, func(l *liar) {
			l.op(from(fromLease)).Answer.Commit.Index = 1 << 40
		}},
		{"spent from the lease of another key", OtherPlace, func(l *liar) {
			l.op(from(fromLease)).Key = "another"
		}},
		{"leased takes at one instant", OverAdmitted, func(l *liar) {
			first := int64(Forever)
			for i := range l.History.Ops {
				if op := &l.History.Ops[i]; from(fromLease)(op) {
					first = min(first, op.Call)
					op.Call, op.Return = first, first+1
				}
			}
		}},
		{"soft takes beyond the bound", OverAdmitted, func(l *liar) {
			again(l, l.op(from(fromSoft)), 10_000)
		}},
		{"a closed policy that lets pass without the store", WrongSource, func(l *liar) {
			op := l.op(from(fromLease))
			op.Answer.Source = fromOpen
		}},
		{"a strict policy that spends from memory", WrongSource, func(l *liar) {
			l.op(from(fromOpen)).Answer.Source = fromLease
		}},
		{"a rule of another policy", WrongSource, func(l *liar) {
			l.op(from(fromOpen)).Answer.Source = fromLocal
		}},
		{"a take that its rule let pass and the log holds, by nobody", Unasked, func(l *liar) {
			for i := range l.History.Ops { // the history doesn't say which of them are also in the log
				if op := &l.History.Ops[i]; from(fromOpen)(op) {
					op.Key = "another"
				}
			}
		}},
	} {
		t.Run(lie.name, func(t *testing.T) {
			for i, w := range truths {
				l := &liar{Input: copyInput(w.input()), rnd: rand.New(rand.NewPCG(uint64(i), 2))}
				lie.tell(l)
				if r := Check(*l.Input); r.ByKind[lie.want] == 0 {
					t.Errorf("seed %d: not found as %s: %v", 300+i, lie.want, r.Err())
				}
			}
		})
	}
}

// Nodes and clients get leases for themselves only if the policy's mode allows it.
func TestLeasesOfStrictPoliciesNeedARequest(t *testing.T) {
	in := newWorld(t, 7, defaultSetup(2)).run(700).input()
	at := slices.IndexFunc(in.History.Ops, func(op Op) bool { return op.Kind == Lease && op.Outcome == Done && op.Answer.Allowed })
	if at < 0 {
		t.Fatal("nobody leased")
	}
	in.History.Ops = slices.Delete(in.History.Ops, at, at+1)
	if r := Check(in); r.ByKind[Unasked] == 0 {
		t.Errorf("a lease that nobody asked for is not found: %v", r.Err())
	}
}
