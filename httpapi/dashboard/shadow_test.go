package dashboard_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestShadowDenialsAreMarkedAndLeadToTheRealOnes(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("mixed", "limits: [{name: real, rate: 5, per: 24h}, {name: next, rate: 1, per: 24h, enforcement: shadow}]")
	f.take("mixed", "stopped", 5)
	f.take("mixed", "stopped", 1)
	for i := range 110 { // more than a page of denials
		for range 4 {
			f.take("mixed", fmt.Sprint("served", i), 1)
		}
	}
	for page, link := range map[string]string{
		"/ui/": "/ui/denials?real=true", "/ui/policies/mixed": "/ui/denials?real=true&policy=mixed",
	} {
		testutil.Between(t, "the marks in "+page, strings.Count(f.page(page, link+`"`), ">3 in shadow"), 8, 20)
		wantWithout(t, f.page(link, ">stopped<"), ">served")
	}
	wantWithout(t, f.page("/ui/policies/shop/api", "user:42"), "in shadow<", "real denials")
}

func TestAPolicysPageSaysWhatRealTakesDoOverTheLimit(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const (
		hard    = "{name: hard, rate: 2, per: 24h}"
		shadow  = "{name: next, rate: 2, per: 24h, enforcement: shadow}"
		overage = "{name: month, rate: 2, per: month, keep: 1, overage: true}"
	)
	for i, limits := range [][]string{{hard}, {shadow}, {overage}, {shadow, overage}, {hard, shadow}, {hard, overage}} {
		name := fmt.Sprint("p", i)
		f.put(name, "limits: ["+strings.Join(limits, ",")+"]")
		f.take(name, "k", 2)
		want := "Over the limit Takes are denied"
		if f.allows(name, "k") {
			want = "Over the limit Takes are still allowed"
		}
		wantInOrder(t, textOf(f.page("/ui/policies/"+name)), want)
	}
	for _, page := range []string{"/ui/policies", "/ui/policies/p5"} {
		wantInOrder(t, textOf(f.page(page)), "hard: 2 per day", "month: 2 per calendar month")
	}
}

func TestEveryRankingMarksExactlyItsShadowDenials(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const limits = "limits: [{rate: 1, per: 24h}]"
	f.put("web", limits+"\nenforcement: shadow")
	f.takeMany("web", "192.0.2.", 1, 41)
	f.put("web", limits)
	f.takeMany("web", "192.0.2.", 1, 2)
	f.takeMany("web", "198.51.100.", 1, 8)
	wantInOrder(t, textOf(f.page("/ui/policies/web")),
		"Most denied keys", "192.0.2.0 web 1 42 40 in shadow 198.51.100.0 web 1 7 Takes",
		"Heaviest keys", "192.0.2.0 web 1 42 40 in shadow", "Busiest networks", "192.0.0.0/16 web 1 42 40 in shadow")
	wantInOrder(t, textOf(f.page("/ui/")),
		"Most denied keys", "42 40 in shadow", "Busiest networks", "192.0.0.0/16 web 1 42 40 in shadow")
}

func TestAPolicyWithOnlyShadowLimitsIsTaggedAsNotEnforced(t *testing.T) {
	const shadow, hard = "{name: next, rate: 2, per: 24h, enforcement: shadow}", "{name: hard, rate: 2, per: 24h}"
	f := newFixture(t, 1, config.Config{})
	f.put("mixed", "limits: ["+shadow+","+hard+"]")
	f.put("visitors", "{limits: ["+shadow+"], anonymous: {limits: ["+hard+"]}}")
	wantWithout(t, f.page("/ui/policies"), "not enforced")
	f.put("trial", "limits: ["+shadow+"]")
	for _, page := range []string{"/ui/", "/ui/policies", "/ui/policies/trial", "/ui/usage?policy=trial"} {
		wantInOrder(t, textOf(f.page(page)), "trial shadow, not enforced")
	}
}
