package fsm

// The fixed window admits at most burst tokens in each window of the calendar; see
// calendar.go.
//
// Negative tokens are a debt: takes that wait have reserved tokens of later windows. Each new
// window first pays the debt. A take that waits is charged to the window in which its wait
// ends, and what is left of earlier windows is lost, so no later take overtakes it.
//
// A level records the start of the last window that refilled it. After the clock is set back, that window
// may lie in the future. If it is the very next window, it doesn't refill the level a second time. If it is
// further ahead, refills resume with the next window, because the key could otherwise go without tokens for
// days.

// windowStart returns the time of day at which the window of v started. It may be before 1970.
func (v level) windowStart() int64 { return int64(v.extra) }

func (l *limit) freshWindow(at moment) level {
	return level{tokens: l.burst, extra: uint64(l.calendar().start(at.wall))}
}

func (l *limit) checkWindow(v level) Corruption {
	switch start := v.windowStart(); {
	case v.tokens > l.burst || v.tokens < l.burst-maxBurst:
		return badTokens
	case start < -2*maxPer || start > maxWall:
		return badFraction
	}
	return Intact
}

// lastWindow returns the start of v's window, or of the current window if the clock was set back by more than
// one window. wall is the time of day.
func (l *limit) lastWindow(v level, wall int64) int64 {
	if start := v.windowStart(); start > wall {
		if next, _ := l.calendar().nthStart(wall, 1); start > next {
			return l.calendar().start(wall)
		}
	}
	return v.windowStart()
}

// advanceWindow refills v once for each window that has begun since cluster time from, according to the
// current clock. A refill excludes leased tokens, so a debt doesn't shrink while all tokens are leased.
func (l *limit) advanceWindow(v *level, from uint64, at moment, leasedTokens int64) {
	last, start := l.lastWindow(*v, at.shiftTo(from).wall), l.calendar().start(at.wall)
	if start <= last {
		return
	}
	refill := l.burst - leasedTokens
	if refill > 0 {
		missing := refill - v.tokens
		v.tokens += min(l.calendar().count(last, start), missing/refill+1) * refill // the product is at most missing+refill
	}
	v.tokens = min(v.tokens, refill)
	v.extra = uint64(start)
}

// isFreshWindow reports whether v is certain to be full after idle nanoseconds of cluster time, regardless of
// clock corrections. It allows one extra window, because the next window may already have refilled v.
func (l *limit) isFreshWindow(v level, idle uint64) bool {
	per := l.per
	if per == 0 { // a month
		per = 31 * day
	}
	windows := (l.burst-v.tokens+l.burst-1)/l.burst + 1
	return int64(idle/per) >= windows
}

// windowWait returns the nanoseconds until a window begins in which cost tokens are available.
func (l *limit) windowWait(v level, wall, cost, leasedTokens int64) uint64 {
	if v.tokens >= cost {
		return 0
	}
	refill := l.burst - leasedTokens
	if cost > refill {
		return never
	}
	windows := (cost - v.tokens + refill - 1) / refill
	start, ok := l.calendar().nthStart(l.lastWindow(v, wall), windows)
	if !ok {
		return never
	}
	return uint64(start - wall)
}

// chargeWindow charges cost to the window in which wait ends; see [limit.charge].
func (l *limit) chargeWindow(v *level, wall, cost int64, wait uint64) bool {
	if wait > maxWall-uint64(wall) {
		return false
	}
	windows := l.calendar().count(l.lastWindow(*v, wall), wall+int64(wait))
	if windows > 0 { // the tokens of the skipped windows are forfeited
		if windows-1 > maxBurst/l.burst {
			return false
		}
		v.tokens = min(v.tokens, 0, -(windows-1)*l.burst)
	}
	v.tokens -= cost
	return v.tokens >= l.burst-maxBurst
}
