package algorithm

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// An edit can move the day on which a monthly window starts. The tokens that a key has used by then count until their
// own window would have ended or, from format 13 on, until the next window begins if that is sooner. If a plan begins a
// new period, they no longer count.

// move is what a level remembers of a window that such an edit has cut short. The zero value is none.
type move struct {
	tokens int64 // that still count; they are part of what the level has used

	// These are times of day.
	from, at int64 // between which its tokens were charged
	until    int64 // when their own window would have ended
}

// moves has the latest move first. Copies of a level share it, so it is replaced instead of changed.
type moves []move

// HasMoves reports whether v needs [Level.AppendMoves].
func (v *Level) HasMoves() bool { return len(v.moves) > 0 }

func (ms moves) tokens() (sum int64) {
	for _, m := range ms {
		sum += m.tokens
	}
	return min(sum, MaxBurst)
}

// lastAt returns when the latest move was made, or 0.
func (ms moves) lastAt() int64 {
	if len(ms) == 0 {
		return 0
	}
	return ms[0].at
}

// addToMove changes the tokens of move i.
func (v *Level) addToMove(i int, tokens int64) {
	if tokens != 0 {
		v.moves = slices.Clone(v.moves)
		v.moves[i].tokens = min(v.moves[i].tokens+tokens, MaxBurst)
	}
}

// cutsShort reports whether an edit from old to l cuts the current window short. Another time zone only does if v has moves, which
// would be lost otherwise.
func (l *Limit) cutsShort(old *Limit, v *Level, at Moment) bool {
	isMove := l.isMovable && old.isMovable && (l.LateDays != old.LateDays || v.HasMoves())
	return isMove && l.Calendar().WindowAt(at.Wall) != old.Calendar().WindowAt(at.Wall)
}

// retryDays is how many days after its billing day a plan can still begin a period. Billing services retry an event for
// that long.
const retryDays = 3

// StartsPeriod reports whether l is a plan's, and an edit from old moves its billing day to today or, if the shard's
// format allows it, to one of the last [retryDays] days.
func (l *Limit) StartsPeriod(old *Limit, at Moment, format uint8) bool {
	days := calendar.Calendar{Length: calendar.Day, Zone: l.Zone}
	earliest := days.Start(at.Wall)
	if formats.LateBillingDays.In(format) { // go back to a noon, because a day may have 23 or 25 hours
		earliest = days.Start(ClampWall(earliest - retryDays*calendar.Day + calendar.Day/2))
	}
	isMove := l.isMovable && old.isMovable && l.LateDays != old.LateDays && !l.continues(old, at)
	return l.IsOfPlan && isMove && l.Calendar().Start(at.Wall) >= earliest
}

// BeganPeriod reports whether the latest move of v has begun a new period.
func (v *Level) BeganPeriod() bool { return v.HasMoves() && v.moves[0].until == 0 }

// have reports whether tokens of a window still count.
func (ms moves) have(w calendar.Window) bool {
	return slices.ContainsFunc(ms, func(m move) bool { return m.tokens > 0 && m.until == w.End })
}

// convertMoved is [Limit.Convert] for a limit whose current window is another one. A debt stays one, also that of takes that wait.
func (l *Limit) convertMoved(v Level, at Moment, to *Limit, format uint8) Level {
	debt := max(0, -v.Tokens)
	cut := move{from: l.Calendar().Start(at.Wall), at: max(1, at.Wall), until: l.Calendar().WindowAt(at.Wall).End}
	cut.from = max(cut.from, v.moves.lastAt())
	cut.tokens = max(0, min(l.Used(&v, at.Timestamp), MaxBurst)-debt-v.moves.tokens())

	moved := to.Fresh(at)
	returns := !l.IsOfPlan && v.moves.have(to.Calendar().WindowAt(at.Wall)) // as after a trial, to a period that has begun already
	if to.StartsPeriod(l, at, format) && !returns {
		moved.moves = moves{{at: cut.at}} // nothing before it counts, even if the clock is set back
	} else {
		moved.moves = slices.DeleteFunc(append(moves{cut}, v.moves...), func(m move) bool { return m.until <= at.Wall })
	}
	to.debit(&moved, moved.moves.tokens())
	moved.Tokens -= min(debt, to.MaxCharge(&moved, at.Timestamp))
	return moved
}

// advanceMoved is advanceFixed for a level with moves.
func (l *Limit) advanceMoved(v *Level, from uint64, at Moment, leasedTokens int64) {
	start, last := l.Calendar().Start(at.Wall), v.WindowStart
	l.release(v, start)
	l.advanceFixed(v, from, at, leasedTokens)
	if v.WindowStart != last {
		if l.startsFull { // releasing the tokens instead would cancel a debt, which the new window must pay
			v.moves = nil
		}
		l.debit(v, v.moves.tokens())
	}
	l.release(v, at.Wall)
	if v.moves.tokens() == 0 && v.moves.lastAt() <= start {
		v.moves = nil
	}
}

// release gives back the tokens that have stopped counting by a time of day.
func (l *Limit) release(v *Level, wall int64) {
	for i, m := range v.moves {
		if m.until <= wall {
			l.refundTokens(v, m.tokens)
			v.addToMove(i, -m.tokens)
		}
	}
}

// waitMoved is waitFixed for a level with moves.
func (l *Limit) waitMoved(v Level, at Moment, cost, leasedTokens int64) uint64 {
	now := at
	for v.Tokens < cost && v.moves.tokens() > 0 { // they end within a month, so this takes a few rounds
		next := l.Calendar().WindowAt(now.Wall).End
		for _, m := range v.moves {
			if m.tokens > 0 {
				next = min(next, m.until)
			}
		}
		if next <= now.Wall || next > calendar.MaxTime {
			return Never
		}
		later := Moment{now.Timestamp + uint64(next-now.Wall), next}
		l.advanceMoved(&v, now.Timestamp, later, leasedTokens)
		l.Clamp(&v, later.Timestamp, leasedTokens)
		now = later
	}
	rest := l.waitFixed(&v, now.Wall, cost, leasedTokens)
	if rest == Never {
		return Never
	}
	return now.Timestamp - at.Timestamp + rest
}

// IsBeforeMove reports whether a time of day belongs to a window that an edit has cut short, or to an earlier one.
func (v *Level) IsBeforeMove(wall int64) bool { return wall < v.moves.lastAt() }

// moveOf returns the index of the move whose window has a time of day, if its tokens still count. Otherwise it returns -1.
func (v *Level) moveOf(wall, now int64) int {
	return slices.IndexFunc(v.moves, func(m move) bool { return m.from <= wall && wall < m.at && now < m.until })
}

// ChargeBeforeMove charges up to some tokens to a window that was cut short, as far as v has them. It returns how many, and whether
// the tokens of that window still count.
func (l *Limit) ChargeBeforeMove(v *Level, at Moment, tokens, chargedAt int64) (charged int64, counts bool) {
	i := v.moveOf(chargedAt, at.Wall)
	if i < 0 {
		return 0, false
	}
	charged = min(tokens, max(0, v.Tokens))
	v.Tokens -= charged
	v.addToMove(i, charged)
	return charged, true
}

// undoBeforeMove is [Limit.UndoCharge] for a charge at a time of day before the latest move.
func (l *Limit) undoBeforeMove(v *Level, at Moment, tokens, chargedAt int64) int64 {
	i := v.moveOf(chargedAt, at.Wall)
	if i < 0 {
		return 0
	}
	tokens = l.refundTokens(v, min(tokens, v.moves[i].tokens))
	v.addToMove(i, -tokens)
	return tokens
}

// EndLease follows the end of a lease that was made at a time of day. [Limit.ReturnLeased] gets its unspent tokens. If it is from
// before a new period, which has only had to hold its tokens back, the others return too.
func (l *Limit) EndLease(v *Level, at Moment, leasedAt, spent, unspent int64) {
	if i := v.moveOf(leasedAt, at.Wall); i >= 0 {
		v.addToMove(i, -min(unspent, v.moves[i].tokens))
	} else if v.BeganPeriod() && v.IsBeforeMove(leasedAt) {
		l.refundTokens(v, spent)
	}
}

// trimMoves makes the moves follow a refund that has reached beyond the tokens of the current window.
func (l *Limit) trimMoves(v *Level) {
	over := v.moves.tokens() - l.Used(v, 0)
	for i, m := range v.moves {
		n := min(max(0, over), m.tokens)
		v.addToMove(i, -n)
		over -= n
	}
}
