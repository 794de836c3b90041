package invariants

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func firstUse(rate int64, per string) object {
	return object{"name": "bill", "algorithm": "first_use_window", "rate": rate, "per": per}
}

// spentWindow returns a key that has used all of a window which ends in an hour.
func spentWindow(t *testing.T, format uint8) account {
	a := newStore(t, format).account("p", "ann")
	a.putPolicy(limits(firstUse(45, "5h")))
	a.take(45)
	a.advance(4 * time.Hour)
	return a
}

func TestNothingPutsOffTheEndOfAFirstUseWindow(t *testing.T) {
	for name, step := range map[string]func(a account){
		"an override": func(a account) {
			a.putList([]object{{"name": "bill", "rate": 100, "per": "5h"}})
			a.take(2)
			a.removeOverride()
		},
		"an edit that is undone": func(a account) {
			a.putPolicy(limits(firstUse(60, "6h")))
			a.take(1)
			a.putPolicy(limits(firstUse(45, "5h")))
		},
		"an import":        func(a account) { a.importUsage(45) },
		"a shorter period": func(a account) { a.putPolicy(limits(firstUse(45, "3h"))) },
	} {
		waitIn := func(format uint8) time.Duration {
			a := spentWindow(t, format)
			step(a)
			return time.Duration(a.decide(1).RetryAfterMS) * time.Millisecond
		}
		testutil.Equal(t, "the wait after "+name, waitIn(9), time.Hour)
		testutil.Between(t, "the same in format 8", waitIn(8), 3*time.Hour, 5*time.Hour)
	}
}

func TestAFirstUseWindowAlsoEndsDuringAnOverride(t *testing.T) {
	for _, meanwhile := range []object{
		firstUse(100, "24h"), firstUse(100, "3h"), {"name": "bill", "rate": 100, "per": "5h"},
		{"name": "bill", "algorithm": "sliding_window", "rate": 100, "per": "5h"},
		{"name": "bill", "algorithm": "fixed_window", "rate": 100, "per": "1h"},
	} {
		for _, lasts := range []time.Duration{2 * time.Hour, 12 * time.Hour} {
			a := spentWindow(t, 9)
			a.putList([]object{meanwhile})
			a.wantLeft(55)
			a.advance(lasts)
			a.take(2)
			a.removeOverride()
			testutil.Equal(t, "the tokens after "+lasts.String()+" with "+asJSON(meanwhile), a.left(), 43)
		}
	}
}
