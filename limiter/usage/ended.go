package usage

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// A row's end can only move to the moment of an edit, and never once it has passed. So spans of ends that follow each other have
// every row exactly once, provided that no span reaches beyond the clock of a shard.

// maxAhead is how long a listing waits for the shards' clocks to reach a time that its caller takes for now.
const maxAhead = 250 * time.Millisecond

// span selects the rows whose end is after one time of day, and not after another.
type span struct{ after, by int64 }

// parseSpan returns nil if q has none. now is the time of day of the shard whose clock is furthest behind.
func parseSpan(q *api.UsageQuery, now int64, zone *time.Location) (s *span, err error) {
	switch {
	case q.EndedAfter == "" && q.EndedBy == "":
		return nil, nil
	case q.Window != "":
		return nil, invalidf("window can't be combined with ended_after or ended_by; leave it out")
	}
	s = new(span)
	if q.EndedAfter != "" {
		if s.after, err = parseTime("ended_after", q.EndedAfter, "", zone); err != nil {
			return nil, err
		}
	}
	s.by = max(s.after, now-now%int64(time.Millisecond)) // JavaScript has no finer times
	if q.EndedBy != "" {
		if s.by, err = parseTime("ended_by", q.EndedBy, "", zone); err != nil {
			return nil, err
		}
	}
	if s.by < s.after {
		return nil, invalidf("ended_after is later than ended_by; swap them")
	}
	return s, nil
}

func inTheFuture(q *api.UsageQuery, now int64) error {
	name := "ended_by"
	if q.EndedBy == "" {
		name = "ended_after"
	}
	return invalidf("%s is %.40q, which is in the future, so more rows may yet end; it is now %s", name, cmp.Or(q.EndedBy, q.EndedAfter),
		time.Unix(0, now).UTC().Format(time.RFC3339))
}

// checkSpanKept makes sure that rows which aren't kept give an error or a warning.
func (f *filter) checkSpanKept(p *catalogfsm.Policy, limits []wire.Limit) {
	anyKept := false
	for _, l := range limits {
		if l.Keep == 0 {
			continue
		}
		anyKept = true
		c := calendarOf(l, f.set.Zone)
		if lost := c.Count(f.span.after, f.now) - l.Keep; lost > 0 && f.EndedAfter != "" {
			end, _ := c.NthStart(f.span.after, lost)
			if _, existed := f.keepAt(p, l.Name, end); existed {
				f.incomplete = append(f.incomplete, fmt.Sprintf("Limit %q has keep: %d, so rows that ended by %s may be gone.",
					l.Name, l.Keep, time.Unix(0, end).In(f.zone).Format(time.RFC3339)))
			}
		}
	}
	if !anyKept && limits != nil {
		f.ifNotFound = invalidf("limit %q keeps no finished windows; that needs algorithm: fixed_window and keep", limits[0].Name)
	}
}

// clocksOf returns the times of day of the shards that are furthest behind and ahead.
func clocksOf(scan *fsm.UsageScan) (earliest, latest int64) {
	earliest = math.MaxInt64
	for _, shard := range scan.Shards {
		earliest, latest = min(earliest, shard.Now), max(latest, shard.Now)
	}
	return min(earliest, latest), latest
}
