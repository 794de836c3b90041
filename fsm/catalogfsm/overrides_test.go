package catalogfsm

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// randomText returns up to four characters from "ab*".
func randomText(rng *rand.Rand) string {
	var b strings.Builder
	for range rng.IntN(5) {
		b.WriteByte("ab*"[min(rng.IntN(8)/3, 2)])
	}
	return b.String()
}

func randomPattern(rng *rand.Rand) string {
	text := strings.ReplaceAll(randomText(rng), "*", "b") // '*' may only appear at the end
	if rng.IntN(2) == 0 {
		return text + "*"
	}
	return text + "a"
}

func TestTheLongestMatchDecides(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	all, list := noOverrides, map[string]*override{}
	for step := range 3000 {
		switch key := randomPattern(rng); {
		case rng.IntN(3) > 0:
			list[key] = newOverride(api.Override{Key: key}, 0)
			if rng.IntN(3) == 0 {
				list[key].expires = 1 + rng.Uint64N(50)
			}
			all = all.with(list[key])
		case list[key] != nil:
			all = all.without(list[key])
			delete(list, key)
		case rng.IntN(4) == 0:
			now := rng.Uint64N(50)
			maps.DeleteFunc(list, func(_ string, o *override) bool { return o.expires != 0 && o.expires <= now })
			all = all.without(all.expired(now)...)
		}
		next := uint64(math.MaxUint64)
		for _, o := range list {
			if o.expires != 0 {
				next = min(next, o.expires)
			}
		}
		if all.count() != len(list) || cmp.Or(all.nextExpiry(), math.MaxUint64) != next {
			t.Fatalf("step %d: got %d overrides, want %d; the next expiry is %d, want %d",
				step, all.count(), len(list), all.nextExpiry(), next)
		}
		for range 20 {
			key := randomText(rng)
			want := list[key]
			if _, pattern := strings.CutSuffix(key, "*"); pattern {
				want = nil // such a key can't have an exact override
			}
			for n := len(key); n >= 0 && want == nil; n-- {
				want = list[key[:n]+"*"]
			}
			if got := all.match(key); got != want {
				t.Fatalf("step %d: the key %q matches %+v, want %+v", step, key, got, want)
			}
		}
		if rng.IntN(50) == 0 { // as a snapshot does
			all = noOverrides.with(slices.Collect(maps.Values(list))...)
		}
	}
}

func TestOverridesAreBounded(t *testing.T) {
	m := New()
	put := func(key string) *Result {
		t.Helper()
		o := api.Override{Key: key, Limits: testPolicy(t, "a", 2).Limits}
		return applyNext(t, m, 1, Command{PutOverride: &PutOverride{Policy: "a", Override: o}})
	}
	applyNext(t, m, 1, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "a", 1)}})
	for n := range MaxPrefixes {
		if res := put(strings.Repeat("x", n) + "*"); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	if res := put(strings.Repeat("x", MaxPrefixes) + "*"); res.Err == nil || res.Err.Code != api.InvalidRequest {
		t.Errorf("one length too many: got %+v, want invalid-request", res)
	}
	if res := put("yyy*"); res.Err != nil {
		t.Errorf("another prefix of an existing length: %v", res.Err)
	}
	view := *m.View()
	view.overrideCount = maxOverrides(view.Format)
	m.view.Store(&view)
	if res := put("one-more"); res.Err == nil || res.Err.Code != api.InvalidRequest {
		t.Errorf("one override too many: got %+v, want invalid-request", res)
	}
	if res := put("yyy*"); res.Err != nil {
		t.Errorf("replacing an existing override: %v", res.Err)
	}
	applyNext(t, m, 1, Command{SetFormat: &SetFormat{Format: 4}})
	if res := put("one-more"); res.Err != nil {
		t.Errorf("in format 4: %v", res.Err)
	}
}

func TestOverridesWithEqualLimitsShareMemory(t *testing.T) {
	p := manyOverrides(t, 200)
	a, b := p.LimitsFor("user:1"), p.LimitsFor("team:100:x")
	if a == nil || a != b || a != p.LimitsFor("user:1") {
		t.Errorf("got the sets %p and %p, want one shared set", a, b)
	}
}

func TestAnOverrideStaysCachedForAPolicyAndItsAnonymousPart(t *testing.T) {
	doc := testPolicy(t, "api", 1)
	doc.Anonymous = &api.AnonymousPolicy{Limits: doc.Limits}
	overrides := noOverrides.with(newOverride(api.Override{Key: "k", Limits: doc.Limits}, 0))
	p := emptyView().resolve(doc, exceptions{overrides: overrides, bans: noOverrides}, history{})
	allocs := testing.AllocsPerRun(10, func() {
		if p.LimitsFor("k") == p.anonymous.LimitsFor("k") {
			t.Fatal("the policy and its anonymous part got the same set")
		}
	})
	if allocs != 0 {
		t.Errorf("alternating lookups allocate %v times, want 0", allocs)
	}
}

// manyOverrides returns a policy with n overrides of keys and n/100 of patterns.
func manyOverrides(t testing.TB, n int) *Policy {
	doc := testPolicy(t, "api", 1)
	doc.Revision = 1
	var list []*override
	for i := range n {
		list = append(list, newOverride(api.Override{Key: fmt.Sprintf("user:%d", i), Limits: doc.Limits}, 0))
		if i%100 == 0 {
			list = append(list, newOverride(api.Override{Key: fmt.Sprintf("team:%d:*", i), Limits: doc.Limits}, 0))
		}
	}
	v := New().View()
	return v.resolve(doc, noExceptions.with(list), history{})
}

// BenchmarkOverride resolves keys of a policy with 100,000 overrides.
func BenchmarkOverride(b *testing.B) {
	const n = 100_000
	p := manyOverrides(b, n)
	for name, format := range map[string]string{"exact": "user:%d", "prefix": "team:%d:someone", "none": "nobody:%d"} {
		keys := make([]string, 4096)
		for i := range keys {
			keys[i] = fmt.Sprintf(format, i*100%n)
			p.LimitsFor(keys[i])
		}
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if s := p.LimitsFor(keys[i%len(keys)]); (s == nil) != (name == "none") {
					b.Fatal(s)
				}
			}
		})
	}
}

func TestPackedOverridesKeepAllTheirFields(t *testing.T) {
	limits := append(testPolicy(t, "p", 1).Limits, api.Limit{Name: "jobs", Algorithm: api.AlgorithmConcurrency, Max: 3})
	list := append(denials("a*", "network 10.0.0.0/8", "network 2001:db8::/32"),
		api.Override{Key: "ü", Limits: limits, Reason: "pays", TTL: 5e9})
	m := catalogWith(t, nil)
	applyNext(t, m, 1, Command{EditOverrides: &EditOverrides{Policy: "p", Put: list, Note: Note{Author: "ann", At: "now"}}})
	want := m.View().Policy("p").OverrideList("", 10, 0).Overrides
	applyNext(t, m, 1, Command{SetFormat: &SetFormat{Format: 4}})
	got := restart(t, m).View().Policy("p").OverrideList("", 10, 0).Overrides
	if len(got) != len(list) || !reflect.DeepEqual(got, want) || !slices.Equal(got[1].Limits, limits) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
