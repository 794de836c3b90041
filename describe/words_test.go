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

func TestAmountsConvertMillionthsWithoutRounding(t *testing.T) {
	for _, tt := range []struct {
		unit    string
		amounts []int64
		want    string
	}{
		{"", []int64{5}, "5"},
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
