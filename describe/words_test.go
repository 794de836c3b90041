package describe

import "testing"

func TestDurationsHaveTwoUnits(t *testing.T) {
	for ms, want := range map[int64]string{
		901: "901ms", 59_982: "59.982s", 179_932: "3m", 863_982: "14m 24s", 3_599_600: "1h", 14_974_444: "4h 10m",
		86_399_000: "1d", 604_799_982: "7d", 1_242_573_516: "14d 9h",
	} {
		if got := Millis(ms); got != want {
			t.Errorf("%d ms: %q, want %q", ms, got, want)
		}
	}
}
