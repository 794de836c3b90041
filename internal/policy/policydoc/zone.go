package policydoc

import (
	"errors"
	"regexp"
	"sort"
	"strings"
	"time"
	_ "time/tzdata" // every binary has all time zones

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// zoneYears is how many years of clock changes are stored with a policy. After that, its last
// offset stays until someone edits the policy.
const zoneYears = 20

// readTimeZone reads the name of a time zone.
func (c *checker) readTimeZone(n *yaml.Node, path string) string {
	name, ok := c.readText(n, path)
	if !ok {
		return ""
	}
	capitalized := zoneWord.ReplaceAllStringFunc(strings.ToLower(name), func(word string) string {
		return strings.ToUpper(word[:1]) + word[1:]
	})
	for _, spelling := range []string{name, strings.ToUpper(name), strings.ReplaceAll(capitalized, " ", "_")} {
		if _, err := loadLocation(spelling); err == nil {
			return spelling
		}
	}
	c.errorf(n, path, "unknown time zone %s; use an IANA name such as UTC or Europe/Berlin", quote(name))
	return ""
}

var zoneWord = regexp.MustCompile(`[a-z]+`)

// loadLocation is like [time.LoadLocation], but rejects "Local", which depends on the machine.
func loadLocation(name string) (*time.Location, error) {
	if name == "" || name == "Local" {
		return nil, errors.New("not a time zone")
	}
	return time.LoadLocation(name)
}

// ZoneRules returns the clock changes of a time zone, from last year on for about twenty years.
// It returns nil for UTC and "".
//
// Releases of rlstore may have different time zone data. So the node that receives an edit looks up
// the rules, and stores them with the policy; see [api.Policy.ZoneRules]. The result depends only
// on the year, so saving the same policy again changes nothing.
func ZoneRules(name string, now time.Time) ([]api.ZoneShift, error) {
	if name == "" {
		return nil, nil
	}
	loc, err := loadLocation(name)
	if err != nil {
		return nil, api.NewProblem(api.InvalidPolicy, "unknown time zone %q", name)
	}
	offsetAt := func(unix int64) int64 {
		_, offset := time.Unix(unix, 0).In(loc).Zone()
		return int64(offset)
	}
	first := time.Date(now.UTC().Year()-1, 1, 1, 0, 0, 0, 0, time.UTC)
	offset := offsetAt(first.Unix())
	rules := []api.ZoneShift{{0, offset}}
	// Time.ZoneBounds misses changes of some zones. No zone changes twice in six hours.
	const step = 6 * 3600
	end := first.AddDate(zoneYears+1, 0, 0).Unix()
	for t := first.Unix(); t < end && len(rules) < wire.MaxZoneShifts; t += step {
		if offsetAt(t+step) == offset {
			continue
		}
		shift := t + 1 + int64(sort.Search(step-1, func(i int) bool { return offsetAt(t+1+int64(i)) != offset }))
		offset = offsetAt(shift)
		rules = append(rules, api.ZoneShift{shift, offset})
	}
	if len(rules) == 1 && offset == 0 {
		return nil, nil
	}
	return rules, nil
}

// HasOutdatedZone reports whether a stored policy's rules differ from this program's time zone data within a year from
// now. Comparing the lists would also report every policy that was saved in an earlier year.
func HasOutdatedZone(p *api.Policy, now time.Time) bool {
	loc, err := loadLocation(p.TimeZone)
	if err != nil {
		return false
	}
	rules := p.ZoneRules
	var stored int64
	for t, end := now, now.AddDate(1, 0, 0); t.Before(end); t = t.Add(time.Hour) {
		for ; len(rules) > 0 && rules[0][0] <= t.Unix(); rules = rules[1:] {
			stored = rules[0][1]
		}
		if _, offset := t.In(loc).Zone(); int64(offset) != stored {
			return true
		}
	}
	return false
}
