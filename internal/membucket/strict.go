package membucket

import "time"

// strict leaves all takes to the store, and sends no requests. Its entry exists only for the "local" failure rule.
type strict struct{ *entry }

const strictMaintenanceInterval = 10 * time.Second

func (strict) take(instant, int64) Decision   { return Decision{Verdict: Undecided} }
func (strict) refund(instant, int64) bool     { return false }
func (strict) handleResult(instant, *Request) {}
func (strict) stop(instant)                   {}

// maintain removes an idle entry.
func (s strict) maintain(now instant) instant {
	if now.sub(s.usedAt) >= strictMaintenanceInterval && s.localFullAt(now) <= now {
		s.remove(now)
	}
	return now.add(strictMaintenanceInterval)
}
