package invariants

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const day = 24 * time.Hour

// withPlans gives a's policy a month of 100, and the plans free, pro and max with 1,000, 5,000 and 9,000.
func (a account) withPlans(fields ...any) {
	a.t.Helper()
	plan := func(rate int64) []object { return []object{{"name": "bill", "rate": rate}} }
	a.putPolicy(limits(with(bill(100, "per", "month"), fields...)), "plans", object{"free": plan(1000), "pro": plan(5000), "max": plan(9000)})
}

func (a account) overrides() string { return "/v1/policies/" + a.Policy + "/overrides" }

func (a account) liftBan() {
	a.t.Helper()
	call[any](a.store, "DELETE "+a.overrides()+"?action=ban&key="+url.QueryEscape(a.Key), nil)
}

func (a account) explain() api.Explanation {
	a.t.Helper()
	return call[api.Explanation](a.store, "POST /v1/explain", a.request())
}

// replaces writes an override, and returns the kinds of those that the response lists as replaced.
func (a account) replaces(fields ...any) string {
	a.t.Helper()
	var kinds []string
	for _, o := range call[api.Override](a.store, "PUT "+a.overrides(), with(object{"key": a.Key}, fields...)).Replaced {
		kind := o.Action + o.Plan
		if o.Limits != nil {
			kind = "limits"
		}
		kinds = append(kinds, kind)
	}
	return strings.Join(kinds, " ")
}

var contract = []object{bill(777, "per", "month")}

func TestABanStays(t *testing.T) {
	cases{
		"other writes and removals go on beneath it, until its ttl": func(a account) {
			a.withPlans()
			a.override("action", "ban", "ttl", "30d")
			a.override("plan", "pro")
			a.deny(1)
			a.override("action", "allow", "ttl", "1h")
			a.deny(1)
			a.removeOverride()
			a.removeOverride()
			a.deny(1)
			a.override("plan", "max")
			a.advance(30*day - time.Second)
			a.deny(1)
			a.advance(2 * time.Second)
			a.wantLeft(9000)
		},
		"a shorter ban doesn't end it, nor does an empty action remove the plan": func(a account) {
			a.withPlans()
			a.override("plan", "pro")
			for _, ttl := range []string{"1s", "1h", "1s"} {
				a.override("action", "ban", "ttl", ttl)
			}
			a.advance(time.Minute)
			a.deny(1)
			if _, problem := try[any](a.store, "DELETE "+a.overrides()+"?action=&key="+url.QueryEscape(a.Key), nil); problem == nil {
				a.t.Error("an empty action was accepted")
			}
			a.advance(time.Hour)
			a.wantLeft(5000)
		},
		"lifting it touches nothing else, and is safe to repeat": func(a account) {
			a.withPlans()
			a.override("plan", "pro")
			a.take(4000)
			a.override("action", "ban")
			e := a.explain()
			testutil.Equal(a.t, "the ban and the plan", e.Ban.Action+" "+e.Plan, "ban pro")
			a.liftBan()
			a.liftBan()
			a.wantLeft(1000)
		},
		"that of a prefix or a network covers keys with overrides of their own": func(a account) {
			a.withPlans()
			named, address := a.account("p", "evil:1"), a.account("p", "10.1.2.3")
			named.override("plan", "pro")
			address.override("action", "allow")
			a.account("p", "evil:*").override("action", "ban")
			call[any](a.store, "PUT "+a.overrides()+"?force=true", object{"network": "10.0.0.0/8", "action": "ban"})
			named.deny(1)
			named.liftBan()
			named.deny(1)
			address.deny(1)
			a.take(1)
			lifts := []object{{"key": "evil:*", "action": "ban"}, {"network": "10.0.0.0/8", "action": "ban"}}
			call[any](a.store, "PATCH "+a.overrides(), object{"delete": lifts})
			named.wantLeft(5000)
			address.take(1e6)
		},
		"it leaves a debt alone": func(a account) {
			a.withPlans()
			a.account("p", "{acme}*").override("plan", "free")
			a.commit(a.reserve(10), 2000)
			for _, action := range []string{"ban", "deny"} {
				a.override("action", action, "ttl", "1m")
				a.deny(1)
				a.advance(2 * time.Minute)
				a.deny(1)
				a.wantRows(row{included: 1000, owed: 1000})
			}
		},
		"a commit uses the plan beneath it": func(a account) {
			a.withPlans("credits", true)
			a.override("plan", "free")
			a.grant(5000)
			id := a.reserve(10)
			a.override("action", "ban")
			a.override("plan", "pro")
			a.commit(id, 4000)
			a.wantRows(row{included: 4000})
		},
		"a refund reaches a limit without keep beneath it": func(a account) {
			a.withPlans("keep", 0)
			a.take(80)
			a.override("action", "ban")
			a.refund("cost", 50)
			a.liftBan()
			a.wantLeft(70)
		},
		"a list has it after the overrides, in a field of its own": func(a account) {
			a.withPlans()
			for _, key := range []string{"a", "b", "c*"} {
				a.account("p", key).override("plan", "pro")
				a.account("p", key).override("action", "ban")
			}
			call[any](a.store, "PUT "+a.overrides()+"?force=true", object{"network": "10.0.0.0/8", "action": "ban"})
			for _, limit := range []string{"1", "2", "3", "100"} {
				var overrides, bans []string
				for after := ""; ; {
					page := call[api.OverrideList](a.store, "GET "+a.overrides()+"?limit="+limit+after, nil)
					for _, o := range page.Overrides {
						overrides = append(overrides, o.Key+o.Action)
					}
					for _, o := range page.Bans {
						bans = append(bans, o.Key+o.Network)
					}
					if after = "&after=" + url.QueryEscape(page.After); page.After == "" {
						break
					}
				}
				testutil.Equal(a.t, "the list", strings.Join(slices.Concat(overrides, []string{"|"}, bans), " "), "a b c* | a b c* 10.0.0.0/8")
			}
		},
	}.run(t)
}

func TestAFileCannotEndATemporaryBan(t *testing.T) {
	temporary, ofFile := []any{"action", "ban", "ttl", "2h"}, []any{"action", "ban", "from_file", true}
	for name, order := range map[string][2][]any{"the file came later": {temporary, ofFile}, "it came first": {ofFile, temporary}} {
		ban := func(a account) {
			a.putPolicy(limits(bill(100)))
			a.override(order[0]...)
			a.override(order[1]...)
			a.override("action", "ban", "ttl", "1s")
		}
		cases{
			name: func(a account) {
				ban(a)
				call[any](a.store, "PATCH "+a.overrides(), object{"delete": []object{{"key": a.Key, "action": "ban"}}})
				a.advance(window)
				a.deny(1)
				a.advance(window)
				a.take(1)
			},
			name + ", and outlasts it": func(a account) {
				ban(a)
				a.advance(3 * window)
				a.deny(1)
			},
			name + ", and support lifts both": func(a account) {
				ban(a)
				a.liftBan()
				a.take(1)
			},
		}.run(t)
	}
}

func TestATemporaryActionLeavesWhatLiesBeneath(t *testing.T) {
	cases{
		"a trial, which ends in its own time": func(a account) {
			a.withPlans()
			a.override("plan", "free")
			a.override("plan", "pro", "ttl", "14d")
			a.override("action", "deny", "ttl", "1s")
			a.deny(1)
			a.advance(2 * time.Second)
			a.wantLeft(5000)
			a.override("action", "deny", "ttl", "20d")
			a.advance(15 * day)
			a.deny(1)
			testutil.Equal(a.t, "the plan beneath", a.explain().LimitsFrom.Plan, "free")
			a.removeOverride()
			a.wantLeft(1000)
		},
		"a contract, and the other action": func(a account) {
			a.withPlans()
			a.override("limits", contract)
			a.override("action", "deny", "ttl", "2h")
			a.override("action", "allow", "ttl", "1h")
			a.take(1e6)
			a.advance(61 * time.Minute)
			a.deny(1)
			a.advance(time.Hour)
			a.wantLeft(777)
		},
		"but a plan still ends a deny": func(a account) {
			a.withPlans()
			for _, ttl := range [][]any{{"ttl", "1h"}, nil} {
				a.override(append(ttl, "action", "deny")...)
				testutil.Equal(a.t, "what is replaced", a.replaces("plan", "pro"), "deny")
				a.wantLeft(5000)
			}
		},
	}.run(t)
}

func TestAWriteSaysWhatItHasReplaced(t *testing.T) {
	a := newStore(t, 5).account("p", "k")
	a.withPlans()
	for _, step := range []struct {
		write []any
		want  string
	}{
		{[]any{"plan", "free"}, ""},
		{[]any{"plan", "pro"}, ""},
		{[]any{"limits", contract}, "pro"},
		{[]any{"plan", "max", "ttl", "1d"}, "limits"},
		{[]any{"plan", "max", "ttl", "2d"}, ""},
		{[]any{"action", "deny", "ttl", "1h"}, ""},
		{[]any{"action", "ban"}, ""},
		{[]any{"action", "ban", "ttl", "1h"}, ""},
		{[]any{"plan", "free"}, "deny max"},
	} {
		testutil.Equal(t, "what "+asJSON(step.write)+" replaces", a.replaces(step.write...), step.want)
	}
	edit := call[api.OverrideEditResult](a.store, "PATCH "+a.overrides(), object{"put": []object{{"key": "k", "action": "deny"}}})
	testutil.Equal(t, "what an edit replaces", edit.Replaced.Overrides[0].Plan, "free")
}

func TestAPlanCanFollowAnother(t *testing.T) {
	a := newStore(t, 5).account("p", "k")
	a.withPlans()
	a.override("plan", "pro", "starts_on", 17)
	a.take(4000)
	a.override("plan", "pro", "ttl", "16d", "then", object{"plan": "free"})
	a.take(900)
	a.advance(16*day + time.Second)
	a.wantLeft(1000)
	testutil.Equal(t, "the billing day", a.explain().Override.StartsOn, 17)

	for _, wrong := range []object{
		{"plan": "pro", "then": object{"plan": "free"}},
		{"action": "deny", "ttl": "1h", "then": object{"plan": "free"}},
		{"plan": "pro", "ttl": "1h", "then": object{"plan": "gold"}},
		{"plan": "pro", "ttl": "1h", "then": object{"plan": "free", "ttl": "1h"}},
	} {
		if _, problem := try[any](a.store, "PUT "+a.overrides(), with(wrong, "key", a.Key)); problem == nil {
			t.Errorf("%s was accepted", asJSON(wrong))
		}
	}
}
