package policydoc

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestZoneRulesMatchTheTimeZoneDatabase(t *testing.T) {
	now := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	for _, name := range []string{
		"Europe/Berlin", "America/New_York", "Asia/Kolkata", "Australia/Lord_Howe", "Africa/Casablanca", "Pacific/Apia",
	} {
		loc, err := time.LoadLocation(name)
		testutil.Must(t, err)
		rules, err := ZoneRules(name, now)
		if err != nil || wire.CheckZone(rules) != nil || len(rules) == 0 {
			t.Fatalf("%s: got %v, %v; want valid rules", name, rules, err)
		}
		i := 0
		for at := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() < 2046; at = at.Add(time.Hour / 2) {
			for i+1 < len(rules) && rules[i+1].At() <= at.Unix() {
				i++
			}
			if _, offset := at.In(loc).Zone(); int64(offset) != rules[i].Offset() {
				t.Fatalf("%s at %v: %d, want %d", name, at, rules[i].Offset(), offset)
			}
		}
	}
}

func TestUTCHasNoRules(t *testing.T) {
	for _, name := range []string{"", "UTC", "Etc/UTC"} {
		if rules, err := ZoneRules(name, time.Now()); err != nil || rules != nil {
			t.Errorf("%q: got %v, %v; want no rules", name, rules, err)
		}
	}
}

func TestAnUnknownZoneIsAnInvalidPolicy(t *testing.T) {
	if _, err := ZoneRules("Mars/Olympus", time.Now()); api.AsProblem(err).Code != api.InvalidPolicy {
		t.Errorf("got %v, want an invalid-policy problem", err)
	}
}
