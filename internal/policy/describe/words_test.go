package describe

import (
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestDurationsHaveTwoUnits(t *testing.T) {
	for ms, want := range map[int64]string{
		901: "901ms", 59_982: "59.982s", 179_932: "3m", 863_982: "14m 24s", 3_599_600: "1h", 14_974_444: "4h 10m",
		86_399_000: "1d", 604_799_982: "7d", 1_242_573_516: "14d 9h",
		9_460_800_000_000: "about 300 years", 18_446_744_073_710: "more than 584 years",
	} {
		if got := DurationMS(ms); got != want {
			t.Errorf("%d ms: %q, want %q", ms, got, want)
		}
	}
}

func TestAmountsConvertMillionthsWithoutRounding(t *testing.T) {
	for _, tt := range []struct {
		unit    string
		amounts []int64
		want    string
	}{
		{"", []int64{5}, "5"},
		{"tokens", []int64{1}, "1"},
		{"tokens", []int64{1, 20}, "1 of 20 tokens"},
		{"tokens", []int64{5, 20}, "5 of 20 tokens"},
		{"microdollars", []int64{0, 1_500_000}, "0.00 of 1.50 dollars"},
		{"microdollars", []int64{1}, "0.000001 dollars"},
		{"microdollars", []int64{10_012_300}, "10.0123 dollars"},
	} {
		if got := Amounts(tt.unit, tt.amounts...); got != tt.want {
			t.Errorf("Amounts(%q, %v) = %q, want %q", tt.unit, tt.amounts, got, tt.want)
		}
	}
}

func TestEventsSayWhatHappened(t *testing.T) {
	for want, e := range map[string]api.Event{
		"the catalog has no leader":    {Type: api.EventLeader},
		"n2 leads the catalog, term 4": {Type: api.EventLeader, Node: "n2", Term: 4},
		"api created, revision 7":      {Type: api.EventPolicy, Policy: "api", Change: "created", Revision: 7},
		"shard 3 has no leader":        {Type: api.EventLeader, Shard: new(uint32(3))},
		"n1 is draining":               {Type: api.EventDrain, Node: "n1", Change: "begun"},
		"n2 is no longer draining":     {Type: api.EventDrain, Node: "n2", Change: "ended"},

		"api override-set vip:*, revision 9": {Type: api.EventPolicy, Policy: "api", Change: "override-set",
			Override: "vip:*", Revision: 9},
		"shadow for the whole cluster, revision 11": {Type: api.EventEnforcement, Change: "shadow", Revision: 11},
		"the pool has used 8 of 10 (policy api, limit daily)": {
			Type: api.EventWarning, Policy: "api", LimitName: "daily", Used: 8, Limit: 10,
		},
	} {
		if got := Event(e); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestEachReasonForDroppedDenialsIsNamed(t *testing.T) {
	for want, list := range map[string]api.DenialList{
		"5 denials were counted":         {Unrecorded: 5},
		"before 1970-01-01 00:01:00 UTC": {DeletedBefore: time.Unix(60, 0)},
	} {
		if got := DroppedDenials(list); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want one line that contains %q", got, want)
		}
	}
}
