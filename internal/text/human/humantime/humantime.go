// Package humantime parses times as people, scripts and payment providers write them. Like package human, it never
// guesses. It is a separate package because the state machines import human and must not depend on time zones.
package humantime

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/text/human"
)

// timeLayouts have no names of zones but UTC and GMT, because Go reads a name that it doesn't know as UTC.
var timeLayouts = func() []string {
	layouts := []string{time.DateOnly, "Mon, 2 Jan 2006 15:04:05 -0700", "Mon Jan _2 15:04:05 -0700 2006"}
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, offset := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"} {
			layouts = append(layouts, time.DateOnly+clock+offset)
		}
	}
	return layouts
}()

var (
	utcName   = regexp.MustCompile(` (?:UTC|GMT)( \d{4})?$`)
	zoneName  = regexp.MustCompile(`:\d\d ?[A-Z]{3,5}\b`)
	slashDate = regexp.MustCompile(`^\d\d?[/.-]\d\d?[/.-]\d{2,4}\b`)
	unixForm  = regexp.MustCompile(`^(@?)(\d+)(?:\.(\d{1,9}))?$`)
)

// Parse reads a date, a date with a time of day and perhaps an offset, or the time since 1970, with or without an @ before
// it. A text without an offset is in zone, and a date stands for its first moment.
func Parse(text string, zone *time.Location) (time.Time, error) {
	rest := strings.TrimSpace(text)
	if m := unixForm.FindStringSubmatch(rest); m != nil {
		return unixTime(m[2], m[3], m[1] != "")
	}
	rest = utcName.ReplaceAllString(rest, " +0000$1")
	for _, layout := range timeLayouts {
		t, err := time.ParseInLocation(layout, rest, zone)
		if err != nil {
			continue
		}
		if layout == time.DateOnly && t.Hour() > 12 { // a clock change has skipped midnight
			_, t = t.ZoneBounds()
		}
		return t, nil
	}
	switch {
	case slashDate.MatchString(rest):
		return time.Time{}, unclear("the order of day and month differs by country; write the year first, as in 2026-01-31")
	case zoneName.MatchString(rest):
		return time.Time{}, unclear("the name of a zone can have several meanings; write an offset, as 'date -Iseconds' does")
	}
	return time.Time{}, human.ErrSyntax
}

// unixTime reads seconds, milliseconds, microseconds or nanoseconds since 1970. From 2001 to 2286, they have 10, 13, 16
// and 19 digits. Other numbers are times only if an @ has marked them as seconds.
func unixTime(digits, fraction string, marked bool) (time.Time, error) {
	const secondDigits = 10
	if marked && len(digits) < secondDigits {
		digits = strings.Repeat("0", secondDigits-len(digits)) + digits
	}
	if !marked {
		if err := checkCompactDate(digits); err != nil {
			return time.Time{}, err
		}
	}
	finer := len(digits) - secondDigits
	if finer < 0 || finer > 9 || finer%3 != 0 || digits[0] == '0' && !marked {
		return time.Time{}, human.ErrSyntax
	}
	seconds, _ := strconv.ParseInt(digits[:secondDigits], 10, 64)
	ns, _ := strconv.ParseInt((digits[secondDigits:] + fraction + "000000000")[:9], 10, 64)
	return time.Unix(seconds, ns).UTC(), nil
}

// checkCompactDate rejects a date without hyphens, such as 2026013112, which is also a number of seconds.
func checkCompactDate(digits string) error {
	const layout = "20060102150405"
	if len(digits) < len("20060102") || len(digits) > len(layout) || !strings.HasPrefix(digits, "20") {
		return nil
	}
	t, err := time.Parse(layout[:len(digits)], digits)
	if err != nil {
		return nil
	}
	options := []string{strings.TrimSuffix(t.Format("2006-01-02T15:04:05"), "T00:00:00")}
	if _, err := unixTime(digits, "", true); err == nil && len(digits) >= 10 {
		options = append(options, "@"+digits)
	}
	return unclear("a date without hyphens looks like a time since 1970", options...)
}

func unclear(cause string, options ...string) error {
	return &human.Unclear{Cause: cause, Options: options}
}
