package human

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// wantResults checks a table. Its keys are a value, an error, or the options of an unclear text. Its values are the
// texts with that result, separated by "|". It also checks that each option is accepted.
func wantResults[T any](t *testing.T, parse func(string) (T, error), table map[string]string) {
	t.Helper()
	for want, texts := range table {
		for text := range strings.SplitSeq(texts, "|") {
			v, err := parse(text)
			got := fmt.Sprint(v)
			if err != nil {
				got = err.Error()
			}
			if e, ok := errors.AsType[*Unclear](err); ok && e.Options != nil {
				got = "write " + strings.Join(e.Options, " or ")
			}
			if got != want {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
			checkAdvice(t, parse, text)
		}
	}
}

func checkAdvice[T any](t *testing.T, parse func(string) (T, error), text string) {
	_, err := parse(text)
	if e, ok := errors.AsType[*Unclear](err); ok {
		for _, option := range e.Options {
			if _, err := parse(option); err != nil {
				t.Errorf("the advice for %q is %q, which fails: %v", text, option, err)
			}
		}
	}
}

func TestInt(t *testing.T) {
	wantResults(t, Int, map[string]string{
		"0":                     "0|0.0|00|0k",
		"100":                   "100|+100|100.0|100.00|1e2|0.1k|0.100k| 100\r",
		"-1000":                 "-1000|-1k",
		"1500":                  "1_500|1.5k|1.5K|1.5 k|1 500|1'500|1.5E3|1500.000",
		"1000000":               "1e+06|1.0E6|1,000,000|1.000.000|1_000k",
		"9007199254740993":      "9.007199254740993e15",
		"write 1000 or 1":       "1.000|1,000",
		"write 1500":            "1.500|1,500|1,5k",
		"write 1500000 or 1500": "1.500k",
		"write 1000000":         "1M|1m|1 M",
		"write 10":              "010|0_10|+010",
		"7":                     "07|007",
		"8":                     "08|008",
		ErrFraction.Error():     "1.5|0.500|1e-3|1.0001k|1,5",
		ErrRange.Error():        "9223372036854775808|1e999",
		ErrSyntax.Error():       "|k|0x10|1__0|_1|1/2|1e1000|--1|1,00,0|1kk|NaN|.inf",

		"it has a no-break space (U+00A0); replace it with a space": "1\u00a0000",
	})
	wantResults(t, PaddedInt, map[string]string{"10": "010|0_10|010\r|1e1"})
}

func TestDuration(t *testing.T) {
	wantResults(t, Duration, map[string]string{
		"500ms":             "500ms|500MS|0.5 seconds|PT0.5S",
		"1s":                "second|s|1S|1 sec|1.000s",
		"1m0s":              "minute|Minute|1 min|1MIN|1 m|PT1M",
		"1h30m0s":           "1H30M|1h 30m|1 hour, 30 minutes|1.5 hours",
		"24h0m0s":           "day|daily|1d|1D|01d|P1D",
		"36h0m0s":           "1d12h|1.5d|P1DT12H",
		"168h0m0s":          "week|1w|7 days",
		"write 60s or 60ms": "60",
		"write 1m or 30d":   "1M|1 M",
		"write 30d":         "month|1mo|Monthly",
		"write 730d":        "2 years",
		"this looks like a time since 1970; write a duration with a unit, such as 30d": "1767225600|1767225600000",

		"write 1.5h":             "1,5h",
		"write 1000ms or 1ms":    "1,000ms",
		"write 1125d or 1.1250d": "1.125d",
		ErrRange.Error():         "200000d|15250w 6d",
		ErrSyntax.Error():        "|m|M|1m30|1d1d|1h 1d|-1d|1:30|P|P1M|1 fortnight",
	})
}

func TestSize(t *testing.T) {
	wantResults(t, Size, map[string]string{
		"512":             "512B|0.5KiB",
		"1610612736":      "1.5GiB|1536 mib|1536Mi",
		"write 1GiB":      "1GB|1g",
		"write 1.5GiB":    "1,5GiB",
		ErrSyntax.Error(): "512|GiB|-1B|1PiB",
	})
}

func TestBool(t *testing.T) {
	wantResults(t, Bool, map[string]string{"true": "true|Yes|ON|1", "false": "FALSE|no|off|0", ErrSyntax.Error(): "|2"})
}

// FuzzValues checks that Go's syntax keeps its meaning, and that advice leads to a value, or to a second mistake.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"1.5k", "1,000", "1d12h", "1M", "PT1M", "1,5GiB"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if want, err := time.ParseDuration(text); err == nil {
			if got, err := Duration(text); got != want || err != nil {
				t.Errorf("got %s and %v, want %s", got, err, want)
			}
		}
		if want, err := strconv.ParseInt(text, 10, 64); err == nil {
			if got, err := PaddedInt(text); got != want || err != nil {
				t.Errorf("got %d and %v, want %d", got, err, want)
			}
		}
		checkAdvice(t, Int, text)
		_, errSize := Size(text)
		_, errDuration := Duration(text)
		for _, err := range []error{errSize, errDuration} {
			if e, ok := errors.AsType[*Unclear](err); ok && slices.Contains(e.Options, text) {
				t.Errorf("the advice is to write the same again: %v", e)
			}
		}
	})
}
