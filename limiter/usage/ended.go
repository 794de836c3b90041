package usage

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// A row's end can only move to the moment of an edit, and never once it has passed. So spans of ends that follow each other have
// every row exactly once, provided that no span reaches beyond the clock of a shard.

// maxAhead is how long a listing waits for the shards' clocks to reach a time that its caller takes for now.
const maxAhead = 250 * time.Millisecond

// span selects the rows whose end is after one time of day, and not after another.
type span struct{ after, by int64 }

// isExport reports whether q has a span. Its caller bills the rows and never asks for them again, so it gets all of
// them or an error.
func isExport(q *api.UsageQuery) bool { return q.EndedAfter != "" || q.EndedBy != "" }

// parseSpan returns nil if q has none. now is the time of day of the shard whose clock is furthest behind.
func parseSpan(q *api.UsageQuery, now int64, zone *time.Location) (s *span, err error) {
	switch {
	case !isExport(q):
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

// checkSpanSettled returns an error if the span has a row that still contains a reservation's estimate.
func (f *filter) checkSpanSettled(scan *fsm.UsageScan) error {
	for _, shard := range scan.Shards {
		for i := range shard.Unsettled {
			if u := &shard.Unsettled[i]; f.matches(u) {
				return api.NewProblem(api.Conflict, "the row of %.140q that ended at %s has an open reservation, so it "+
					"would be billed at its estimate; retry when the reservation has been committed or has expired",
					cmp.Or(u.Key, api.OverflowKey), time.Unix(0, u.End).In(f.zone).Format(time.RFC3339))
			}
		}
	}
	return nil
}

// checkSpanKept returns an error if the span has rows that are no longer kept.
func (f *filter) checkSpanKept(p *catalogfsm.Policy, limits []wire.Limit) error {
	anyKept := false
	for _, l := range limits {
		if l.Keep == 0 {
			continue
		}
		anyKept = true
		if end := f.lastLostEnd(p, l); end != 0 {
			return api.NewProblem(api.Conflict, "limit %q no longer keeps the rows that ended at %s, so the export "+
				"would lack them; to go on without them, set ended_after to that time, or select another limit",
				l.Name, time.Unix(0, end).In(f.zone).Format(time.RFC3339Nano))
		}
	}
	if !anyKept && limits != nil {
		f.ifNotFound = invalidf("limit %q keeps no finished windows; that needs algorithm: fixed_window and keep", limits[0].Name)
	}
	return nil
}

// lastLostEnd returns the end of the last window after ended_after whose rows are gone, or 0 if there is none.
func (f *filter) lastLostEnd(p *catalogfsm.Policy, l wire.Limit) (last int64) {
	if f.EndedAfter == "" { // the caller asks for whatever is kept
		return 0
	}
	for _, l.StartsOn = range f.billingDays(p, l) {
		c := calendarOf(l, f.set.Zone)
		for end := c.Start(f.span.by); end > max(f.span.after, last); end = c.Start(end - 1) {
			keep, _ := f.keepAt(p, l.Name, end) // an edit doesn't change the life of finished rows
			if keep == 0 {
				break
			}
			if c.Count(end-1, f.now) > keep {
				last = end
			}
		}
	}
	return last
}

// billingDays returns the days on which the selected keys' windows of a limit may start.
func (f *filter) billingDays(p *catalogfsm.Policy, l wire.Limit) []uint8 {
	days := []uint8{l.StartsOn}
	if isMonthly := l.PerNS == 0; !isMonthly || f.Key != "" {
		return days
	}
	for o := range p.Overrides(0) {
		for layer := &o; layer != nil; layer = layer.Then {
			if day := uint8(policy.BillingDay(layer)); day != 0 && !slices.Contains(days, day) {
				days = append(days, day)
			}
		}
	}
	return days
}

// clocksOf returns the times of day of the shards that are furthest behind and ahead.
func clocksOf(scan *fsm.UsageScan) (earliest, latest int64) {
	earliest = math.MaxInt64
	for _, shard := range scan.Shards {
		earliest, latest = min(earliest, shard.Now), max(latest, shard.Now)
	}
	return min(earliest, latest), latest
}
