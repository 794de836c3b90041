package accesslog

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
)

// The range of times, in seconds since 1970. It keeps the units of numbers apart, rules out numbers such as 20260131
// and a spreadsheet's days, and ends before the state machine's calendar does.
const minTime, maxTime = 315532800, 4102444800

const (
	reasonNoTime  = "the line has no time"
	reasonBadTime = "the time is not like 2026-01-31T12:00:00Z, 31/Jan/2026:12:00:00 +0000 or 1769860800"
	reasonFarTime = "the time is before 1980 or after 2099"
	reasonRounded = "a spreadsheet has rounded the time or the cost; format that column as a number"
	reasonBadCost = "the cost is not a whole number from 1 to 2^53-1"
)

// layouts has no dates such as 01/02/2026, and no zones such as CST, because they have several meanings. Package time
// accepts a fraction after any seconds.
var layouts = func() (all []string) {
	for _, local := range []string{
		"2006-01-02T15:04:05", "02/Jan/2006:15:04:05", "2006-01-02 15:04:05", "2006/01/02 15:04:05",
		"Mon, 02 Jan 2006 15:04:05",
	} {
		for _, zone := range []string{"Z07:00", " Z0700", "Z0700", " Z07:00", "Z07", " UTC", " GMT", " -0700 MST", ""} {
			all = append(all, local+zone)
		}
	}
	return all
}()

// timeParser parses the times of one file. Most have the layout of the one before, or are even equal to it.
type timeParser struct {
	layout    int
	lacksZone bool

	last   string
	lastNS int64
}

// parse returns nanoseconds since 1970, or the reason why it can't.
func (p *timeParser) parse(value []byte) (ns int64, reason string) {
	switch {
	case len(value) == 0:
		return 0, reasonNoTime
	case string(value) == p.last:
		return p.lastNS, ""
	}
	text := string(value)
	if i := strings.Index(text, "E+"); i >= 0 && i < len("1.769860800") && human.IsRounded(text) { // seconds are lost
		return 0, reasonRounded
	}
	t, ok := parseEpoch(text)
	if !ok {
		t, ok = p.parseText(strings.Trim(text, "[]"))
	}
	switch {
	case !ok:
		return 0, reasonBadTime
	case t.Unix() < minTime || t.Unix() >= maxTime:
		return 0, reasonFarTime
	}
	p.last, p.lastNS = text, t.UnixNano()
	return p.lastNS, ""
}

func (p *timeParser) parseText(text string) (time.Time, bool) {
	for i := range layouts {
		layout := (p.layout + i) % len(layouts)
		if t, err := time.ParseInLocation(layouts[layout], text, time.UTC); err == nil {
			p.layout, p.lacksZone = layout, p.lacksZone || strings.HasSuffix(layouts[layout], ":05")
			return t, true
		}
	}
	return time.Time{}, false
}

// parseEpoch parses seconds, milliseconds, microseconds or nanoseconds since 1970. The size tells the unit. It doesn't
// compute with floats, which would move a request at .1 s to .0999999 s.
func parseEpoch(text string) (time.Time, bool) {
	if strings.Contains(text, ":") {
		return time.Time{}, false
	}
	if text = strings.Replace(text, ",", ".", 1); strings.ContainsAny(text, "eE") {
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return time.Time{}, false
		}
		text = strconv.FormatFloat(f, 'f', -1, 64)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return time.Time{}, false
	}
	unit := int64(time.Second)
	for limit := int64(1e11); n >= limit && unit > 1; limit *= 1000 {
		unit /= 1000
	}
	perSecond := int64(time.Second) / unit
	ns := n % perSecond * unit
	for _, digit := range []byte(fraction) {
		if digit < '0' || digit > '9' {
			return time.Time{}, false
		}
		unit /= 10
		ns += int64(digit-'0') * unit
	}
	return time.Unix(n/perSecond, ns), true
}

func isTime(value []byte) bool {
	_, reason := new(timeParser).parse(bytes.TrimSpace(value))
	return reason == ""
}

// minShortened is the smallest number that spreadsheets shorten by themselves.
const minShortened = 1e11

// parseCost returns a cost, or the reason why it can't.
func parseCost(value []byte, amongCommas bool) (cost int64, reason string) {
	text := string(value)
	cost, err := human.Cell(text, amongCommas)
	switch {
	case err != nil || cost < 1 || cost > api.MaxCost:
		return 0, reasonBadCost
	case cost >= minShortened && strings.Contains(text, "E") && human.IsRounded(text):
		return 0, reasonRounded
	}
	return cost, ""
}
