package calendar

import (
	"archive/zip"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// allZones returns the clock changes of every time zone that Go knows, without duplicates, by name.
func allZones(t *testing.T) map[string][]api.ZoneShift {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	testutil.Must(t, err)
	database, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(goroot)), "lib", "time", "zoneinfo.zip"))
	testutil.Must(t, err)
	defer database.Close()
	all, seen := map[string][]api.ZoneShift{}, map[string]bool{}
	for _, f := range database.File {
		rules, err := policydoc.ZoneRules(f.Name, zoneRulesFrom)
		if text := fmt.Sprint(rules); err == nil && len(rules) > 1 && !seen[text] {
			all[f.Name], seen[text] = rules, true
		}
	}
	return all
}

// The test watches a wall clock around each change. A window is what that clock shows, such as "November" or "02:00
// to 04:00 on October 25". It begins once, unless the clock repeats at least as much time as it lasts. In that case,
// the windows continue as if the clock had not changed.
func TestEachWindowOfEachZoneBeginsOnce(t *testing.T) {
	const minute, hour = 60 * second, 3600 * second
	zones := allZones(t)
	if len(zones) < 30 {
		t.Fatalf("found %d zones with clock changes, want at least 30", len(zones))
	}
	for name, rules := range zones {
		loc, err := time.LoadLocation(name)
		testutil.Must(t, err)
		for _, length := range []int64{15 * minute, 30 * minute, hour, 90 * minute, 2 * hour, 3 * hour, 6 * hour, Day, 7 * Day, 0} {
			shown := func(at int64) int64 {
				local := time.Unix(0, at).In(loc)
				if _, offset := local.Zone(); length != 0 {
					return (at + int64(offset)*second - 4*Day) / length
				}
				return int64(local.Year())*12 + int64(local.Month())
			}
			c := Calendar{Length: length, Zone: NewZone(rules).ForWindows(Calendar{Length: length})}
			for i, change := range rules[1:] {
				repeated := (rules[i].Offset() - change.Offset()) * second
				from := change.At()*second - 4*hour
				begun := int64(0)
				seen := map[int64]bool{shown(from): true}
				fast := c
				for at := from + 15*minute; at < from+8*hour; at += 15 * minute {
					begins := !seen[shown(at)]
					seen[shown(at)] = true
					if length != 0 && length <= repeated {
						if begins = (at-c.Start(from))%length == 0; repeated%length != 0 {
							break // one of the windows must be shorter
						}
					}
					if begins {
						begun++
					}
					if start := c.Start(at); (start == at) != begins || c.Count(from, at) != begun {
						t.Fatalf("%s, per %v: at %v, the window is from %v and is number %d, want number %d",
							name, time.Duration(length), time.Unix(0, at).In(loc), time.Unix(0, start).In(loc),
							c.Count(from, at), begun)
					}
					want, _ := c.NthStart(at, 1)
					if next, _ := fast.NthStart(at, 1); next != want || fast.Start(at) != c.Start(at) ||
						fast.Count(from, at) != begun {
						t.Fatalf("%s, per %v: at %v, knowing the window %v changes a result",
							name, time.Duration(length), time.Unix(0, at).In(loc), fast.Known)
					}
					fast.Known = c.WindowAt(at)
				}
			}
		}
	}
}

// A billing month begins with the first moment of its day. In some zones, that midnight is skipped or repeated.
func TestBillingMonthsBeginOnTheirDay(t *testing.T) {
	const step = 30 * 60 * second
	for _, name := range []string{"America/Havana", "America/Santiago", "Asia/Beirut", "Atlantic/Azores"} {
		loc, err := time.LoadLocation(name)
		testutil.Must(t, err)
		rules, err := policydoc.ZoneRules(name, zoneRulesFrom)
		testutil.Must(t, err)
		for day := 1; day <= 31; day++ {
			c := Calendar{LateDays: int64(day - 1)}
			c.Zone = NewZone(rules).ForWindows(c)
			var previous int64
			for month := range 120 {
				last := time.Date(2026, time.February+time.Month(month), 0, 0, 0, 0, 0, time.UTC)
				date := last.AddDate(0, 0, min(0, day-last.Day()))
				start := date.Add(-12 * time.Hour).UnixNano()
				for time.Unix(0, start).In(loc).Day() != date.Day() {
					start += step
				}
				ok := true
				for at := start; at < start+8*step; at += step {
					ok = ok && c.Start(at) == start
				}
				if month > 0 {
					next, _ := c.NthStart(previous, 1)
					ok = ok && next == start && c.Start(start-1) == previous && c.Count(previous, start+8*step) == 1
				}
				if !ok {
					t.Fatalf("%s, day %d: want exactly one window to begin at %v", name, day, time.Unix(0, start).In(loc))
				}
				previous = start
			}
		}
	}
}
