package lease

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// newTestTable returns a table, and the requests that it sends. Nobody answers them.
func newTestTable(max int) (*Table, *[]*Request) {
	var requests []*Request
	return NewTable(Config{
		Max: max, Random: rand.Uint64, Wake: func(int64) {},
		Send: func(r *Request) { requests = append(requests, r) },
	}), &requests
}

func TestAFullTableRejectsNewKeys(t *testing.T) {
	table, _ := newTestTable(2)
	set := softSet(10, 10)
	for i, want := range []bool{true, true, false} {
		if got := table.Put(1, "p", fmt.Sprint(i), &set, nil) != nil; got != want {
			t.Errorf("entry %d was created: %v", i, got)
		}
	}
	// Once idle entries are removed, there is room again.
	for now := int64(1); table.Len() > 0; now += second / 10 {
		table.Tick(now)
		if now > 60*second {
			t.Fatal("idle entries remain")
		}
	}
	if table.Put(61*second, "p", "2", &set, nil) == nil {
		t.Error("an empty table rejects a key")
	}
	table.Close(62 * second)
	if table.Len() != 0 || table.Put(63*second, "p", "3", &set, nil) != nil {
		t.Error("a closed table accepts entries")
	}
}

// The store decides takes of strict policies, and of those that are not enforced.
func TestStrictAndShadowPoliciesHaveNoEntry(t *testing.T) {
	table, _ := newTestTable(0)
	for name, change := range map[string]func(*api.SetInfo){
		"strict": func(s *api.SetInfo) { s.Mode = api.Strict },
		"shadow": func(s *api.SetInfo) { s.Enforcement = api.Shadow },
		"off":    func(s *api.SetInfo) { s.Enforcement = api.Off },
		"empty":  func(s *api.SetInfo) { s.Limits = nil },
	} {
		set := leasedSet(10, 10)
		change(&set)
		if table.Put(1, "p", name, &set, nil) != nil {
			t.Errorf("%s: an entry was created", name)
		}
	}
	set := leasedSet(10, 10)
	set.Mode, set.Unavailable = api.Strict, api.FailLocal
	e := table.Put(1, "p", "local", &set, nil)
	if e == nil || e.Take(2, 1).Verdict != AskStore {
		t.Fatal("a strict policy with the rule local is not decided by the store")
	}
	for i := range 12 {
		if out := e.TakeLocal(2, 1); (out.Verdict == Allowed) != (i < 10) {
			t.Errorf("local take %d: %+v", i, out)
		}
	}
	if !e.RefundLocal(3, 2) || e.TakeLocal(3, 2).Verdict != Allowed {
		t.Error("a local refund was lost")
	}
	// An answer of the store replaces the local level.
	e.Learn(4, &set, &api.Result{Status: api.StatusAllowed, Limits: []api.LimitValues{{Remaining: 3, ResetAfter: 700_000}}})
	if out := e.TakeLocal(4, 4); out.Verdict != Denied || out.Left != 3 || out.RetryAfter != second/10 {
		t.Errorf("%+v", out)
	}
}

// grant answers a request with a lease of at most most tokens.
func grant(t *testing.T, set *api.SetInfo, r *Request, now, most int64) (granted int64) {
	t.Helper()
	for i := range r.Ops {
		op := &r.Ops[i]
		res := &api.Result{Status: api.StatusSettled, Hold: &api.HoldOutcome{}}
		if op.Kind == api.Lease {
			granted = max(op.Hold.Need, min(op.Cost, most))
			res = &api.Result{
				Status: api.StatusLeased, Limits: []api.LimitValues{{Remaining: 50, ResetAfter: 1000}},
				Hold: &api.HoldOutcome{ID: op.Hold.ID, Granted: granted},
			}
		}
		r.Result(i, set, res)
	}
	r.End(now, nil)
	return granted
}

// The life of a lease is counted from before the request.
func TestALateLeaseIsNotSpent(t *testing.T) {
	for _, late := range []bool{false, true} {
		table, requests := newTestTable(0)
		set := leasedSet(1000, 1000)
		e := table.Put(1, "p", "k", &set, nil)
		e.Take(2, 1)
		at := 2 * second * 3 / 4
		if late {
			at += 10
		}
		grant(t, &set, (*requests)[0], at, 100)
		if got := e.Take(at, 1).Verdict == Allowed; got == late {
			t.Errorf("late: %v, spent: %v", late, got)
		}
		if late && (len(*requests) < 2 || (*requests)[1].Ops[0].Kind != api.Settle || (*requests)[1].Ops[0].Cost != 0) {
			t.Error("the late lease was not returned")
		}
	}
}

// A denial applies to takes of at least the same cost, until the store's retry time, but for at
// most a second.
func TestADenialIsRemembered(t *testing.T) {
	table, requests := newTestTable(0)
	set := leasedSet(10, 10)
	deny := func(now int64, retry uint64) {
		t.Helper()
		r := (*requests)[len(*requests)-1]
		r.Result(len(r.Ops)-1, &set, &api.Result{Status: api.StatusDenied, Limits: []api.LimitValues{{RetryAfter: retry, ResetAfter: retry}}})
		r.End(now, nil)
	}
	e := table.Put(1, "p", "k", &set, nil)
	e.Take(10, 5)
	deny(20, 300_000)
	if out := e.Take(second/10, 5); out.Verdict != Denied || out.RetryAfter != 300_000_000+20-second/10 {
		t.Errorf("%+v", out)
	}
	if out := e.Take(second/10, 2); out.Verdict != Wait {
		t.Errorf("a smaller take was not sent to the store: %+v", out)
	}
	deny(second/10, 5_000_000)
	if out := e.Take(second, 2); out.Verdict != Denied || out.RetryAfter != 5*second+second/10-second {
		t.Errorf("%+v", out)
	}
	if out := e.Take(second, 11); out.Verdict != AskStore {
		t.Errorf("the store should explain that this exceeds the burst: %+v", out)
	}
	if out := e.Take(second+second/10, 2); out.Verdict != Wait {
		t.Errorf("the denial is older than a second: %+v", out)
	}
	deny(second+second/10, 5_000_000)
	e.ForgetDenial()
	if out := e.Take(second+second/10, 2); out.Verdict != Wait {
		t.Errorf("the denial was not forgotten: %+v", out)
	}
}
