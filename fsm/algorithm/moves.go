package algorithm

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/fsm/calendar"
)

// An edit can move the day on which a monthly window starts. The tokens that a key has used by then go on counting until their
// own window would have ended, in whichever windows that takes. But if a plan begins a new period today, they no longer count.

// move is what a level remembers of a window that such an edit has cut short. The zero value is none.
type move struct {
	tokens int64 // that still count; they are part of what the level has used

	// These are times of day.
	from, at int64 // between which its tokens were charged
	until    int64 // when they stop counting
}

// moves has the latest move first. Two allow for a trial with a day of its own, or for correcting a wrong day.
type moves [2]move

const moveWords = 4

// HasMoves reports whether v needs [Limit.PackMoves].
func (v *Level) HasMoves() bool { return v.moves[0].at != 0 }

// MoveWords returns the size of a level's stored moves in words.
func (l *Limit) MoveWords() int {
	if !l.isMovable {
		return 0
	}
	return len(moves{}) * moveWords
}

// PackMoves stores the moves of a level in dst, which has at least their size.
func (l *Limit) PackMoves(v *Level, dst []byte) {
	for i := range l.MoveWords() / moveWords {
		m := &v.moves[i]
		for j, n := range [moveWords]int64{m.tokens, m.from, m.at, m.until} {
			binary.LittleEndian.PutUint64(dst[(i*moveWords+j)*wordSize:], uint64(n))
		}
	}
}

// UnpackMoves is the inverse of [Limit.PackMoves]. Call it after [Limit.Unpack].
func (l *Limit) UnpackMoves(v *Level, src []byte) {
	for i := range l.MoveWords() / moveWords {
		value := func(j int) int64 { return int64(word(src, i*moveWords+j)) }
		v.moves[i] = move{value(0), value(1), value(2), value(3)}
	}
}

func (ms *moves) check() error {
	for _, m := range ms {
		hasTimes := min(m.at, m.until) >= 0 && max(m.at, m.until) <= calendar.MaxTime+1
		if m.tokens < 0 || m.tokens > MaxBurst || !hasTimes {
			return ErrFieldOutOfRange
		}
	}
	return nil
}

func (ms *moves) tokens() int64 { return ms[0].tokens + ms[1].tokens }

// cutsShort reports whether an edit from old to l cuts the current window short. Another time zone only does if v has moves, which
// would be lost otherwise.
func (l *Limit) cutsShort(old *Limit, v *Level, at Moment) bool {
	isMove := l.isMovable && old.isMovable && (l.LateDays != old.LateDays || v.HasMoves())
	return isMove && l.Calendar().WindowAt(at.Wall) != old.Calendar().WindowAt(at.Wall)
}

// StartsToday reports whether l is a plan's, and an edit from old moves its billing day to today.
func (l *Limit) StartsToday(old *Limit, at Moment) bool {
	today := calendar.Calendar{Length: calendar.Day, Zone: l.Zone}.Start(at.Wall)
	isMove := l.isMovable && old.isMovable && l.LateDays != old.LateDays && !l.continues(old, at)
	return l.IsOfPlan && isMove && l.Calendar().Start(at.Wall) >= today
}

// BeganPeriod reports whether the latest move of v has begun a new period.
func (v *Level) BeganPeriod() bool { return v.HasMoves() && v.moves[0].until == 0 }

// have reports whether tokens of a window still count.
func (ms *moves) have(w calendar.Window) bool {
	return slices.ContainsFunc(ms[:], func(m move) bool { return m.tokens > 0 && m.until == w.End })
}

// convertMoved is [Limit.Convert] for a limit whose current window is another one. A debt stays one, also that of takes that wait.
func (l *Limit) convertMoved(v Level, at Moment, to *Limit) Level {
	debt := max(0, -v.Tokens)
	cut := move{from: l.Calendar().Start(at.Wall), at: max(1, at.Wall), until: l.Calendar().WindowAt(at.Wall).End}
	cut.from = max(cut.from, v.moves[0].at)
	cut.tokens = max(0, min(l.Used(&v, at.Stamp), MaxBurst)-debt-v.moves.tokens())

	moved := to.Fresh(at)
	returns := !l.IsOfPlan && v.moves.have(to.Calendar().WindowAt(at.Wall)) // as after a trial, to a period that has begun already
	if to.StartsToday(l, at) && !returns {
		moved.moves[0] = move{at: cut.at} // nothing before it counts, even if the clock is set back
	} else {
		moved.moves = v.moves.with(cut)
	}
	to.debit(&moved, moved.moves.tokens())
	moved.Tokens -= min(debt, to.MaxCharge(&moved, at.Stamp))
	return moved
}

// with returns ms with a later move. To make room, the two older ones become one, which ends with the larger.
func (ms moves) with(latest move) moves {
	kept, oldest := ms[0], ms[1]
	if oldest.tokens > 0 && kept.tokens == 0 { // so that no refund for its time reaches the tokens of the other
		return moves{latest, oldest}
	}
	if oldest.tokens > kept.tokens {
		kept.until = oldest.until
	}
	if oldest.tokens > 0 {
		kept.tokens, kept.from = min(kept.tokens+oldest.tokens, MaxBurst), oldest.from
	}
	return moves{latest, kept}
}

// advanceMoved is advanceFixed for a level with moves.
func (l *Limit) advanceMoved(v *Level, from uint64, at Moment, leasedTokens int64) {
	start, last := l.Calendar().Start(at.Wall), v.WindowStart
	l.release(v, start)
	l.advanceFixed(v, from, at, leasedTokens)
	if v.WindowStart != last {
		l.debit(v, v.moves.tokens())
	}
	l.release(v, at.Wall)
	if v.moves.tokens() == 0 && v.moves[0].at <= start {
		v.moves = moves{}
	}
}

// release gives back the tokens that have stopped counting by a time of day.
func (l *Limit) release(v *Level, wall int64) {
	for i := range v.moves {
		if m := &v.moves[i]; m.until <= wall {
			l.refundTokens(v, m.tokens)
			m.tokens = 0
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
		later := Moment{now.Stamp + uint64(next-now.Wall), next}
		l.advanceMoved(&v, now.Stamp, later, leasedTokens)
		l.Clamp(&v, later.Stamp, leasedTokens)
		now = later
	}
	rest := l.waitFixed(&v, now.Wall, cost, leasedTokens)
	if rest == Never {
		return Never
	}
	return now.Stamp - at.Stamp + rest
}

// IsBeforeMove reports whether a time of day belongs to a window that an edit has cut short, or to an earlier one.
func (v *Level) IsBeforeMove(wall int64) bool { return wall < v.moves[0].at }

// moveOf returns the move whose window has a time of day, if its tokens still count. Otherwise it returns nil.
func (v *Level) moveOf(wall, now int64) *move {
	for i := range v.moves {
		if m := &v.moves[i]; m.from <= wall && wall < m.at && now < m.until {
			return m
		}
	}
	return nil
}

// ChargeBeforeMove charges up to some tokens to a window that was cut short, as far as v has them. It returns how many, and whether
// the tokens of that window still count.
func (l *Limit) ChargeBeforeMove(v *Level, at Moment, tokens, chargedAt int64) (charged int64, counts bool) {
	m := v.moveOf(chargedAt, at.Wall)
	if m == nil {
		return 0, false
	}
	charged = min(tokens, max(0, v.Tokens))
	v.Tokens, m.tokens = v.Tokens-charged, m.tokens+charged
	return charged, true
}

// undoBeforeMove is [Limit.UndoCharge] for a charge at a time of day before the latest move.
func (l *Limit) undoBeforeMove(v *Level, at Moment, tokens, chargedAt int64) int64 {
	m := v.moveOf(chargedAt, at.Wall)
	if m == nil {
		return 0
	}
	tokens = l.refundTokens(v, min(tokens, m.tokens))
	m.tokens -= tokens
	return tokens
}

// EndLease follows the end of a lease that was made at a time of day. [Limit.ReturnLeased] gets its unspent tokens. If it is from
// before a new period, which has only had to hold its tokens back, the others return too.
func (l *Limit) EndLease(v *Level, at Moment, leasedAt, spent, unspent int64) {
	if m := v.moveOf(leasedAt, at.Wall); m != nil {
		m.tokens -= min(unspent, m.tokens)
	} else if v.BeganPeriod() && v.IsBeforeMove(leasedAt) {
		l.refundTokens(v, spent)
	}
}

// trimMoves makes the moves follow a refund that has reached beyond the tokens of the current window.
func (l *Limit) trimMoves(v *Level) {
	over := v.moves.tokens() - l.Used(v, 0)
	for i := range v.moves {
		n := min(max(0, over), v.moves[i].tokens)
		v.moves[i].tokens, over = v.moves[i].tokens-n, over-n
	}
}
