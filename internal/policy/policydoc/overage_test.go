package policydoc

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

const monthly = "name: m, algorithm: fixed_window, per: month"

func TestOverageIsRefusedWhereNobodyCouldBillIt(t *testing.T) {
	for doc, want := range map[string]string{
		"limits: [{" + monthly + ", rate: 1, overage: true}]":                                              "needs keep",
		"limits: [{" + monthly + ", keep: 1, overage: true}]":                                              "missing",
		"limits: [{rate: 1, per: 1s, overage: true}]":                                                      "fixed_window",
		"limits: [{" + monthly + ", rate: 1, keep: 1, overage: true, enforcement: shadow}]":                "in shadow mode",
		"limits: [{" + monthly + ", rate: 1, keep: 1, overage: true, headroom: 5%}]":                       "headroom",
		"limits: [{" + monthly + ", rate: 1, keep: 1, overage: true}]\non_unavailable: local":              "only the cluster",
		"limits: [{" + monthly + ", rate: 1, keep: 1}]\nplans: {a: [{overage: true}]}\nmode: soft":         "only the cluster",
		"limits: [{" + monthly + ", rate: 1}]\nplans: {a: [{overage: true}]}":                              "needs keep",
		"limits: [{" + monthly + ", rate: 0, keep: 1, overage: true}]\nplans: {a: []}":                     "doesn't inherit",
		"limits: [{rate: 1, per: 1s}]\npool: [{algorithm: fixed_window, rate: 1, per: 1s, overage: true}]": "a pool",
	} {
		if _, errs := Parse([]byte(doc), "p"); len(errs) != 1 || !strings.Contains(errs[0].Message, want) {
			t.Errorf("%s\ngot %v, want one error with %q", doc, errs, want)
		}
	}
}

func TestOnlyPlansAndOverridesThatSaySoHaveOverage(t *testing.T) {
	p, errs := Parse([]byte("limits: [{"+monthly+", rate: 100, keep: 1, credits: true, overage: true}]\n"+
		"plans: {same: [], capped: [{rate: 5}], open: [{overage: true}], zero: [{rate: 0, overage: true}]}"), "p")
	text, _ := json.Marshal(p)
	if again, more := Parse(text, "p"); len(errs)+len(more) > 0 || !reflect.DeepEqual(again, p) {
		t.Fatalf("%s came back as %+v: %v, %v", text, again, errs, more)
	}

	own := api.Limit{Name: "renamed", Algorithm: api.AlgorithmFixedWindow, Per: api.Month, Rate: 7}
	open := own
	open.Overage = true
	for _, tt := range []struct {
		override api.Override
		rate     int64
		overage  bool
	}{
		{api.Override{Plan: "same"}, 100, false},
		{api.Override{Plan: "capped"}, 5, false},
		{api.Override{Plan: "open"}, 100, true},
		{api.Override{Plan: "zero"}, 0, true},
		{api.Override{Limits: []api.Limit{own}}, 7, false},
		{api.Override{Limits: []api.Limit{open}}, 7, true},
	} {
		if l := policy.ResolveOverride(p, &tt.override, 5).Limits[0]; l.Rate != tt.rate || l.Overage != tt.overage {
			t.Errorf("%+v has the limit %+v", tt.override, l)
		}
	}

	p.Limits[0].Keep, p.Limits[0].Overage = 0, false
	if set := policy.ResolveOverride(p, &api.Override{Limits: []api.Limit{open}}, 5); set.Limits[0].Overage {
		t.Error("an override has overage, although its usage is no longer kept")
	}
}
