package catalogfsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestFiltersAgreeWithAFullScan(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	p := &Policy{exceptions: noExceptions}
	for range 30 {
		put := map[api.OverrideID]*override{}
		for range 200 {
			n := rng.IntN(1000)
			o := api.Override{Action: []string{"", "", "allow", "deny", "ban"}[rng.IntN(5)]}
			o.Key = fmt.Sprintf([]string{"Cus_%d", "{t%d}:a", "u:{t%d}", "{t%d}*", "É%d"}[rng.IntN(5)], n)
			if n < 50 {
				o.Key, o.Network = "", fmt.Sprintf("10.0.%d.0/24", n)
			}
			put[o.ID()] = newOverride(o, 0)
		}
		for _, o := range put {
			p.exceptions = p.exceptions.with([]*override{o})
			if !o.isBan() && rng.IntN(5) == 0 {
				p.overrides = p.overrides.without(o)
			}
		}
	}
	for o := range p.overrides.between("Cus_1", "Cus_8") { // this empties whole ranges
		p.overrides = p.overrides.without(o)
	}
	p.overrides = p.overrides.with(newOverride(api.Override{Key: "Cus_123"}, 0))
	for _, f := range []OverrideFilter{
		{}, {Action: "allow"}, {Action: "deny"}, {Action: "ban"}, {Contains: "{t77}"}, {Contains: "10.0"},
		{Contains: "cUS_12"}, {Contains: "{t7"}, {Contains: "77"}, {Contains: "é99"}, {Contains: "\n"},
		{Contains: "u:{t9", Action: "deny"}, {Contains: "cus_", Action: "ban"},
	} {
		var got, want []api.OverrideID
		for o := range p.Overrides(0) {
			hasText := strings.Contains(strings.ToLower(o.Key), strings.ToLower(f.Contains))
			if hasText && (f.Action == "" || o.Action == f.Action) {
				want = append(want, o.ID())
			}
		}
		for page := (api.OverrideList{}); ; {
			page = p.FindOverrides(f, page.After, 7, 0)
			for _, o := range append(page.Overrides, page.Bans...) {
				got = append(got, o.ID())
			}
			if page.After == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v: got %d overrides, want %d", f, len(got), len(want))
		}
	}
}

func TestAFilterVisitsFewOfManyPlans(t *testing.T) {
	list := []*override{newOverride(api.Override{Key: "u:{acme}", Action: api.ActionAllow}, 0)}
	for i := range 20_000 {
		list = append(list, newOverride(api.Override{Key: fmt.Sprintf("{cus_%014d}", i), Plan: "pro"}, 0))
	}
	table := noOverrides.with(list...)
	for f, most := range map[*OverrideFilter]int{
		{Action: api.ActionAllow}: 1, {Contains: "ACME"}: 3 * rangeKeys, {Contains: "12345"}: 3 * rangeKeys,
		{Layers: fileLayers}: 1,
	} {
		testutil.Between(t, fmt.Sprint("visits for ", *f), len(slices.Collect(table.candidates(*f, ""))), 1, most)
	}
}

func TestRemovedKeysLeaveNoRanges(t *testing.T) {
	var list []*override
	for i := range 10 * rangeKeys {
		list = append(list, newOverride(api.Override{Key: fmt.Sprint("session", i), Plan: "pro"}, 0))
	}
	table := noOverrides.with(list...).without(list[1:]...)
	testutil.Equal(t, "ranges", len(maps.Collect(table.ranges.from(""))), 1)
}
