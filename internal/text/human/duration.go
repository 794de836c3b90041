package human

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// units has the length of each unit, by all its names in lower case.
var units = func() map[string]time.Duration {
	byName := map[string]time.Duration{}
	for length, names := range map[time.Duration]string{ // order-free: no two units share a name
		time.Nanosecond:  "ns nanosecond nanoseconds",
		time.Microsecond: "us µs μs microsecond microseconds",
		time.Millisecond: "ms msec msecs millis millisecond milliseconds",
		time.Second:      "s sec secs second seconds",
		time.Minute:      "m min mins minute minutes",
		time.Hour:        "h hr hrs hour hours hourly",
		day:              "d day days daily",
		7 * day:          "w wk wks week weeks weekly",
	} {
		for name := range strings.FieldsSeq(names) {
			byName[name] = length
		}
	}
	return byName
}()

var (
	durationPart = regexp.MustCompile(`^([0-9.][0-9_.,]*) *([A-Za-zµμ]+),? *`)
	// ISO 8601, as Java and .NET write durations. After the T, M means minutes.
	isoDuration = regexp.MustCompile(`^P(\d+W)?(\d+D)?(?:T(\d+H)?(\d+M)?([\d.]+S)?)?$`)
	unixTime    = regexp.MustCompile(`^1[6-9]\d{8}(\d{3})?$`) // seconds or milliseconds, from 2020 to 2033
	calendar    = regexp.MustCompile(`(?i)^(\d{0,3}) *(?:(mo|mos|months?|monthly)|y|yrs?|years?|yearly)$`)
)

// Duration reads what [time.ParseDuration] does, and also days and weeks (30d, 1w, 1d12h), words (2 hours, 1 min), a
// unit alone (minute, daily) and ISO 8601 (PT1M). A day is 24 hours. Case doesn't matter, except in 1M.
func Duration(text string) (time.Duration, error) {
	rest := trim(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	if len(rest) > maxText {
		return 0, ErrSyntax
	}
	if unit, ok := units[strings.ToLower(rest)]; ok && !strings.EqualFold(rest, "m") {
		return unit, nil
	}
	if m := calendar.FindStringSubmatch(rest); m != nil {
		count, _ := strconv.Atoi(m[1])
		if m[1] == "" {
			count = 1
		}
		if m[2] != "" {
			return 0, unclear("months differ in length", strconv.Itoa(30*count)+"d")
		}
		return 0, unclear("years differ in length", strconv.Itoa(365*count)+"d")
	}
	if n, err := PaddedInt(rest); err == nil && n > 0 && !strings.ContainsAny(rest, "kK") {
		if unixTime.MatchString(rest) {
			return 0, unclear("this looks like a time since 1970; write a duration with a unit, such as 30d")
		}
		number := strconv.FormatInt(n, 10)
		return 0, unclear("the unit is missing", number+"s", number+"ms")
	}
	if m := isoDuration.FindStringSubmatch(rest); m != nil {
		rest = strings.ToLower(strings.Join(m[1:], ""))
	}
	d, err := sumParts(rest)
	if err == ErrSyntax {
		err = syntaxError(text)
	}
	return d, err
}

// sumParts adds up numbers with units. The units must get smaller: "1h 1h" is more likely a mistake than two hours.
func sumParts(text string) (sum time.Duration, err error) {
	previous := time.Duration(math.MaxInt64)
	for rest := text; ; {
		m := durationPart.FindStringSubmatch(rest)
		if m == nil {
			return 0, ErrSyntax
		}
		before := text[:len(text)-len(rest)]
		rest = rest[len(m[0]):]
		unit := units[strings.ToLower(m[2])]
		if unit == 0 || unit >= previous {
			return 0, ErrSyntax
		}
		number, err := decimal(m[1], m[2])
		if e, ok := err.(*Unclear); ok {
			for i, option := range e.Options {
				e.Options[i] = before + option + rest
			}
		}
		if err != nil {
			return 0, err
		}
		if m[2] == "M" && before == "" && rest == "" { // next to other units, as in 1H30M, it is minutes
			options := []string{m[1] + "m"}
			if days, err := toInt(number, 30); err == nil {
				options = append(options, strconv.FormatInt(days, 10)+"d")
			}
			return 0, unclear("M can mean minutes or months", options...)
		}
		part, err := toInt(number, int64(unit))
		if err != nil {
			return 0, err
		}
		if sum += time.Duration(part); sum < 0 {
			return 0, ErrRange
		}
		if previous = unit; rest == "" {
			return sum, nil
		}
	}
}

// IsMonth reports whether text means one calendar month: month, 1 month, 1mo or monthly.
func IsMonth(text string) bool {
	m := calendar.FindStringSubmatch(trim(text))
	return m != nil && m[2] != "" && (m[1] == "" || m[1] == "1")
}
