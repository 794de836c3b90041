package lease

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// recorder collects the requests of a table.
type recorder struct{ requests []*Request }

func (r *recorder) send(req *Request) { r.requests = append(r.requests, req) }
func (r *recorder) last() *Request    { return r.requests[len(r.requests)-1] }

// newTestTable returns a table, and the requests that it sends. Nobody answers them.
func newTestTable(maxEntries int) (*Table, *recorder) {
	sent := new(recorder)
	return NewTable(Config{maxEntries: maxEntries, Random: rand.Uint64, Wake: func(int64) {}, Send: sent.send}), sent
}

func TestAFullTableRejectsNewKeys(t *testing.T) {
	table, _ := newTestTable(2)
	set := softSet(10, 10)
	for i, want := range []bool{true, true, false} {
		if got := table.Put(1, "p", fmt.Sprint(i), &set, nil) != nil; got != want {
			t.Errorf("entry %d was created: got %v, want %v", i, got, want)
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
}

// localEntry returns the entry of a strict policy with 10 tokens per second and the failure rule local.
func localEntry() (*Entry, *api.SetInfo) {
	table, _ := newTestTable(0)
	set := leasedSet(10, 10)
	set.Mode, set.Unavailable = api.Strict, api.FailLocal
	return table.Put(1, "p", "local", &set, nil), &set
}

func TestStrictPolicyKeepsABucketForTheLocalRule(t *testing.T) {
	e, _ := localEntry()
	if e == nil || e.Take(2, 1).Verdict != AskStore {
		t.Fatal("a strict policy with the rule local is not decided by the store")
	}
	for i := range 12 {
		if out := e.TakeLocal(2, 1); (out.Verdict == Allowed) != (i < 10) {
			t.Errorf("local take %d: got %+v, want only the first 10 allowed", i, out)
		}
	}
}

func TestLocalRefundCanBeSpentAgain(t *testing.T) {
	e, _ := localEntry()
	e.TakeLocal(2, 10)
	e.RefundLocal(3, 2)
	if e.TakeLocal(3, 2).Verdict != Allowed {
		t.Error("a local refund was lost")
	}
}

func TestStoreAnswerReplacesTheLocalLevel(t *testing.T) {
	e, set := localEntry()
	e.TakeLocal(2, 10)
	e.Learn(4, set, &api.Result{Status: api.StatusAllowed, Limits: []api.LimitValues{{Remaining: 3, ResetAfter: 700_000}}})
	if out := e.TakeLocal(4, 4); out.Verdict != Denied || out.Remaining != 3 || out.RetryAfter != second/10 {
		t.Errorf("got %+v, want a denial for 100ms with 3 left", out)
	}
}

func TestIdleEntryLivesUntilItsLocalBucketIsFull(t *testing.T) {
	for mode, set := range map[string]api.SetInfo{"leased": leasedSet(1, 100), "soft": softSet(1, 100)} {
		table, _ := newTestTable(0)
		set.Unavailable = api.FailLocal
		table.Put(1, "p", "k", &set, nil).TakeLocal(1, 100)
		if table.Tick(90 * second); table.Len() != 1 {
			t.Errorf("%s: the entry ended before its bucket was full", mode)
		}
		if table.Tick(200 * second); table.Len() != 0 {
			t.Errorf("%s: the entry remains although its bucket is full", mode)
		}
	}
}
