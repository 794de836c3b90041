package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestDiffAndApplyReportARejectionBeforeAnyWrite(t *testing.T) {
	t.Parallel()
	const (
		plain    = "name: b\nlimits: [{name: m, rate: 9, per: month}]\n"
		withTeam = plain + "plans: {team: [{name: m, rate: 50}]}\n"
		filed    = "overrides: [{key: filed, plan: team}]\n"
		metered  = "name: b\nlimits: [{name: m, rate: 9, per: month, keep: 1}]\n" +
			"plans: {team: [{name: m, rate: 50, overage: true}]}\n"
		prepaid = "name: b\nlimits: [{name: m, rate: 9, per: month, credits: true}]\n"
	)
	patterns := "overrides:\n"
	for n := range 65 {
		patterns += fmt.Sprintf("- {key: %s*, action: deny}\n", strings.Repeat("x", n+1))
	}
	sold := api.Override{Key: "acme", Plan: "team"}
	trial := api.Override{Key: "filed", Plan: "team", TTL: api.Duration(time.Hour)}
	for name, c := range map[string]struct {
		stored, file string
		override     *api.Override
		want         string // "" if the file applies
	}{
		"a plan in use":                 {withTeam, plain, &sold, "plan team can't be removed, because it has 1 key"},
		"a plan of the file and others": {withTeam + filed, plain + "overrides: []", &sold, "it has 1 key"},
		"a trial above a file's plan":   {withTeam + filed, plain + "overrides: []", &trial, "it has 1 key"},
		"a file without its list":       {withTeam + filed, plain, nil, "it has 1 key"},
		"an unused plan":                {withTeam, plain, nil, ""},
		"a plan of the file":            {withTeam + filed, plain + "overrides: []", nil, ""},
		"a key that the file moves": {withTeam, plain + "plans: {pro: []}\noverrides: [{key: acme, plan: pro}]",
			&sold, ""},
		"overage that a leaving plan lacks": {withTeam + filed,
			"name: b\nlimits: [{name: m, rate: 9, per: month, keep: 1, overage: true}]\noverrides: []", nil, ""},
		"a leaving plan that needs keep": {metered + filed, plain + "overrides: []", nil, "move its keys"},
		"a pool beside credits":          {prepaid, prepaid + "pool: [{rate: 9, per: 1s}]", nil, "a pool can't"},
		"too many prefix lengths":        {plain, plain + patterns, nil, "prefix lengths"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newPolicyRepo(t, c.stored, map[string]string{"a.yaml": policyWithRate("a", 1), "b.yaml": c.file})
			if c.override != nil {
				_, err := r.client.PutOverride(t.Context(), "b", *c.override)
				testutil.Must(t, err)
			}
			if c.want == "" {
				r.mustRun(1, "diff")
				r.mustRun(0, "apply")
				r.mustRun(0, "diff")
				return
			}
			before := r.state()
			testutil.Contains(t, "diff", r.mustRun(2, "diff --force"), c.want)
			testutil.Contains(t, "apply", r.mustRun(1, "apply --yes --force"), c.want)
			testutil.Equal(t, "the cluster is unchanged", maps.Equal(r.state(), before), true)
		})
	}
}

func TestAnUnchangedFileReadsOnlyItsOwnOverrides(t *testing.T) {
	t.Parallel()
	const policy = "name: api\nlimits: [{rate: 9, per: 1s}]\nplans: {pro: []}\n"
	for _, list := range []string{"", "overrides: [{key: vip, plan: pro}, {key: evil, action: ban}]"} {
		r := newPolicyRepo(t, policy, map[string]string{"api.yaml": policy + list})
		edit := api.OverrideEdit{Put: []api.Override{{Key: "evil", Action: api.ActionBan}}}
		for i := range 2500 {
			edit.Put = append(edit.Put, api.Override{Key: fmt.Sprint("customer", i), Plan: "pro"})
		}
		_, err := r.client.EditOverrides(t.Context(), "api", edit)
		testutil.Must(t, err)
		r.mustRun(0, "apply")
		for _, command := range []string{"apply", "diff"} {
			r.listings.Store(0)
			r.mustRun(0, command)
			testutil.Between(t, "pages that "+command+" reads", r.listings.Load(), 0, 1)
		}
	}
}
