package policy_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func mustParseOverride(t *testing.T, limits string) *api.Override {
	t.Helper()
	o, errs := policydoc.WriteParser{}.Parse([]byte("{key: k, limits: [" + limits + "]}"))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return &o
}

func TestAnOverrideKeepsTheWindowsOfItsPolicy(t *testing.T) {
	const window = "algorithm: fixed_window, rate: 9"
	p := mustParse(t, "{name: a, limits: [{name: month, algorithm: fixed_window, rate: 5, per: month, starts_on: 17, "+
		"keep: 12}]}")
	// A meter is {name per starts_on keep limit follows}.
	for limits, want := range map[string]string{
		"{name: month, per: month, " + window + "}":               "[{month 0 17 12 9 month}]",
		"{name: month, per: month, starts_on: 1, " + window + "}": "[{month 0 1 12 9 month}]",
		"{name: month, per: month, keep: 2, " + window + "}":      "[{month 0 17 12 9 month}]",
		"{name: month, per: month, keep: 24, " + window + "}":     "[{month 0 17 24 9 month}]",
		"{name: month, per: 24h, " + window + "}":                 "[{month 0 17 12 9 month}]",
		"{name: other, per: month, starts_on: 3, " + window + "}": "[{month 0 3 12 9 other}]",
		"{name: other, per: 24h, " + window + "}":                 "[{month 0 17 12 5 }]",
		"{name: other, per: 1s, rate: 9}":                         "[{month 0 17 12 5 }]",
		"{name: other, algorithm: concurrency, max: 9}":           "[{month 0 17 12 5 }]",
		"{name: own, per: 1s, keep: 3, " + window + "}":           "[{month 0 17 12 5 } {own 1000000000 0 3 9 own}]",

		"{name: other, per: month, " + window + "}, {name: month, per: 1s, rate: 7}": "[{month 0 17 12 7 month}]",
	} {
		o := mustParseOverride(t, limits)
		testutil.Equal(t, limits, fmt.Sprint(policy.ResolveOverride(*p, o, 4).AllMeters()), want)
		if old := policy.ResolveOverride(*p, o, 3); old.Format() > 3 {
			t.Errorf("%s: a cluster in format 3 got a set of format %d", limits, old.Format())
		}
	}
}

func TestAnOverrideReplacesOnlyTheLimits(t *testing.T) {
	const kept = "name: a\ntime_zone: Europe/Berlin\nlimits: [{algorithm: fixed_window, rate: 5, per: month, keep: 2}]\n"
	o := mustParseOverride(t, "{name: second, rate: 9, per: 1s}")
	for _, rest := range []string{
		"pool: [{name: pool, rate: 50, per: 1s}]\nmax_keys: 100\nblock_for: [1m]\nenforcement: shadow",
		"mode: soft\nsync_interval: 250ms\non_unavailable: local\non_unavailable_for: 1m",
		"mode: auto\nlease_ttl: 2s\nhot_keys: [k]",
	} {
		p := mustParse(t, kept+rest)
		var err error
		p.ZoneRules, err = policydoc.ZoneRules(p.TimeZone, time.Now())
		testutil.Must(t, err)
		got, own := policy.ResolveOverride(*p, o, 4), policy.Resolve(p)
		for ; own != nil; got, own = got.Promoted, own.Promoted {
			want := own.LimitSet
			want.Limits = append([]wire.Limit{got.Limits[0]}, own.Limits[1:]...)
			want.Meters = []wire.Meter{{Name: "default", Keep: 2, Limit: 5}}
			if len(got.Zone) == 0 || !reflect.DeepEqual(got.LimitSet, want) || len(got.HotKeys) != len(own.HotKeys) {
				t.Errorf("%s\ngot  %+v\nwant %+v", rest, got.LimitSet, want)
			}
		}
	}
}
