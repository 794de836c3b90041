package bucket

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const hour = 3600_000 * Millisecond

func tokens(name string, burst int64) wire.Limit {
	return wire.Limit{Name: name, Rate: burst, PerNS: hour, Burst: burst}
}

func editionOf(set wire.LimitSet) Edition {
	set.Policy = "p"
	s, err := DecodeSet(string(wire.AppendLimitSet(nil, &set)), header.Newest)
	if err != nil || s.Problem != nil {
		panic(fmt.Sprint(set, err, s.Problem))
	}
	return Edition{s, set.Revision}
}

// newBucket returns a full bucket at the time 0.
func newBucket(set wire.LimitSet) *Bucket {
	b := new(Bucket)
	b.Init(editionOf(set), algorithm.Moment{})
	return b
}

func limits(all ...wire.Limit) wire.LimitSet { return wire.LimitSet{Limits: all} }

// decide judges, applies and describes an ask.
func decide(v View, ask Ask) (verdict Verdict, res Result, problem *api.Problem) {
	if problem = v.Judge(&ask, &verdict); problem == nil {
		v.Apply(&verdict, new(PerLimit))
		res.Status = wire.StatusAllowed
		v.Describe(&res, &verdict)
	}
	return verdict, res, problem
}

// Each bucket has a limit of 10, of which 4 are left.
func TestTheRulesOfATakeApplyInTheirOrder(t *testing.T) {
	type rules struct {
		Ask
		set     wire.LimitSet
		limit   func(*wire.Limit)
		blocked bool
	}
	off, shadow := wire.LimitSet{Enforcement: wire.EnforceOff}, wire.LimitSet{Enforcement: wire.EnforceShadow}
	permits := limits(wire.Limit{Name: "c", Algorithm: wire.Concurrency, Burst: 1})
	headroom := func(l *wire.Limit) { l.Headroom = 20 }
	cost := func(n int64) Ask { return Ask{Price: Uniform(n)} }
	overdraw := func(n int64, rejects bool) Ask { return Ask{Price: Uniform(n), Overdraw: true, Rejects: rejects} }
	wait := func(n, minutes int64) Ask { return Ask{Price: Uniform(n), MaxWaitMS: minutes * 60_000} }
	for name, tt := range map[string]struct {
		rules
		want     Outcome
		wantLeft int64
		wantCode api.Code
	}{
		"it fits":                              {rules{Ask: cost(4)}, Passed, 0, ""},
		"it doesn't fit":                       {rules{Ask: cost(5)}, Denied, 4, ""},
		"it can never fit":                     {rules{Ask: cost(11)}, 0, 4, api.CostExceedsBurst},
		"it can never fit in shadow mode":      {rules{Ask: cost(11), set: shadow}, TooCostly, 4, ""},
		"off comes before a burst or a block":  {rules{Ask: cost(11), set: off, blocked: true}, Exempt, 4, ""},
		"a permit is needed before a block":    {rules{Ask: cost(1), set: permits, blocked: true}, 0, 4, api.PermitRequired},
		"it brings a permit":                   {rules{Ask: Ask{Price: Uniform(1), PermitExpires: 1}, set: permits}, Passed, 3, ""},
		"a burst comes before a block":         {rules{Ask: cost(11), blocked: true}, 0, 4, api.CostExceedsBurst},
		"a block denies a take that may wait":  {rules{Ask: wait(1, 60), blocked: true}, Denied, 4, ""},
		"it waits long enough":                 {rules{Ask: wait(6, 12)}, Passed, -2, ""},
		"it doesn't wait long enough":          {rules{Ask: wait(6, 11)}, Denied, 4, ""},
		"an overdraw may exceed the burst":     {rules{Ask: overdraw(11, true)}, Overdrawn, -7, ""},
		"a block stops an overdraw":            {rules{Ask: overdraw(11, false), blocked: true}, Denied, 4, ""},
		"the headroom stays":                   {rules{Ask: cost(3), limit: headroom}, Denied, 4, ""},
		"no wait borrows the headroom":         {rules{Ask: wait(3, 60), limit: headroom}, Denied, 4, ""},
		"nor does an overdraw that is refused": {rules{Ask: overdraw(3, true), limit: headroom}, Denied, 4, ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := tokens("a", 10)
			if tt.limit != nil {
				tt.limit(&l)
			}
			tt.set.Limits = append([]wire.Limit{l}, tt.set.Limits...)
			v := View{Bucket: newBucket(tt.set)}
			v.Levels[0].Tokens = 4
			if tt.blocked {
				v.BlockedFor = hour
			}
			verdict, _, problem := decide(v, tt.Ask)
			testutil.Equal(t, "code", cmp.Or(problem, &api.Problem{}).Code, tt.wantCode)
			testutil.Equal(t, "outcome", verdict.Outcome, tt.want)
			testutil.Equal(t, "tokens left", v.Left(0), tt.wantLeft)
		})
	}
}

func TestJudgingChangesNothingAndADeniedTakePassesAfterItsWait(t *testing.T) {
	rng, denials := rand.New(rand.NewPCG(testutil.Seed(t), 0)), 0
	for range 200 {
		var set wire.LimitSet
		for _, name := range []string{"a", "b", "c"}[:1+rng.IntN(3)] {
			l := tokens(name, 10+rng.Int64N(20))
			l.Algorithm = []wire.Algorithm{wire.TokenBucket, wire.FixedWindow, wire.SlidingWindow}[rng.IntN(3)]
			l.Headroom, l.Shadow = uint8(rng.IntN(2)*30), name != "a" && rng.IntN(3) == 0
			set.Limits = append(set.Limits, l)
		}
		b := newBucket(set)
		for range 30 {
			v := View{Bucket: b, Priority: rng.IntN(2) == 0}
			ask := Ask{Price: Uniform(1 + rng.Int64N(7)), MaxWaitMS: rng.Int64N(2) * rng.Int64N(3600_000)}
			before := fmt.Sprint(*b)
			v.Judge(&ask, new(Verdict))
			testutil.Equal(t, "the bucket after Judge", fmt.Sprint(*b), before)

			verdict, res, _ := decide(v, ask)
			if verdict.Outcome != Denied {
				continue
			}
			denials++
			b.Advance(b.At.ShiftTo(b.At.Timestamp + res.Limits[res.BindingIndex].RetryAfterUS*1000))
			verdict, _, _ = decide(v, ask)
			testutil.Equal(t, fmt.Sprintf("%+v under %+v after its wait", ask, set.Limits), verdict.Outcome, Passed)
		}
	}
	testutil.Between(t, "denials", denials, 200, 6000)
}

func TestAShadowLimitPaysOnlyWhatItHas(t *testing.T) {
	trial := tokens("trial", 3)
	trial.Shadow = true
	v := View{Bucket: newBucket(limits(tokens("a", 10), trial))}
	decide(v, Ask{Price: Uniform(2)})
	verdict, res, _ := decide(v, Ask{Price: Uniform(2)})
	testutil.Equal(t, "outcome", verdict.Outcome, Passed)
	testutil.Equal(t, "shadowed", res.Shadowed, true)
	testutil.Equal(t, "tokens left", [2]int64{v.Left(0), v.Left(1)}, [2]int64{6, 1})
}

func TestCreditsPayAfterTheAllowanceAndBeforeADebt(t *testing.T) {
	l := tokens("a", 10)
	l.Algorithm, l.Credits = wire.FixedWindow, true
	v := View{Bucket: newBucket(limits(l))}
	v.Credits = Credits{Open: true, Balance: 5}
	verdict, _, _ := decide(v, Ask{Price: Uniform(12)})
	testutil.Equal(t, "due for a take", verdict.Due, 2)
	testutil.Equal(t, "after a take", v.Credits, Credits{Open: true, Balance: 3, Spent: 2})
	verdict, _, _ = decide(v, Ask{Price: Uniform(10), Overdraw: true})
	testutil.Equal(t, "due for an overdraw", verdict.Due, 10)
	testutil.Equal(t, "after an overdraw", v.Credits, Credits{Open: true, Debt: 7, Spent: 5})
}
