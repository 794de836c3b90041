package bucket

import "github.com/rlstore/rlstore/internal/wire"

// In strict mode, a take that waits gets a turn: the time at which it obeys all of its key's own limits, and no pause holds it back.
// Each limit is charged for that time, so later takes come after it. The token buckets that other keys share are charged at once
// instead, so that one key's wait doesn't delay the others. Package accounting remembers the turns, to free those that
// are abandoned.

// Turn is a time that was chosen for a take.
type Turn struct {
	Wait uint64 // nanoseconds
	Due  Price  // what the limits haven't been charged for it yet
}

// FollowsTurns reports whether the turns of a key account for the level of limit i. Its rows do that for a billed limit.
func (s *Set) FollowsTurns(i int) bool {
	return s.HasTurns && i < s.KeyLimits && !(s.Billed | s.ShadowLimits).Has(i)
}

// WaitForTurn returns the nanoseconds until a take at price p can go ahead, after all that wait already.
func (v View) WaitForTurn(p Price) uint64 { return max(v.wait(p), v.exactWait(p), v.PausedFor) }

// exactWait returns the longest [algorithm.Limit.WaitForTurn].
func (v View) exactWait(p Price) (longest uint64) {
	for i := range v.Set.Limits {
		if !v.Set.neverDenies(i) {
			longest = max(longest, v.Set.Limits[i].WaitForTurn(&v.Levels[i], v.At.Timestamp, p.ForLimit(v.Set, i)))
		}
	}
	return longest
}

// AllowsTurn reports whether a take can have a turn.
func (v View) AllowsTurn(t Turn) bool {
	for i := range v.Set.Limits {
		l, cost := &v.Set.Limits[i], t.Due.ForLimit(v.Set, i)
		isPlain := v.Set.FollowsTurns(i) && !v.Set.HasHeadroom(i) && v.leasedTokens == 0
		switch {
		case v.Set.neverDenies(i), isPlain && l.AllowsTurn(&v.Levels[i], v.At, cost, t.Wait):
		case max(v.limitWait(i, cost), l.WaitForTurn(&v.Levels[i], v.At.Timestamp, cost)) > t.Wait:
			return false
		}
	}
	return t.Wait >= v.PausedFor && v.canCharge(t.Due, t.Wait)
}

// chargeTurn charges a take that has passed with a wait.
func (v View) chargeTurn(verdict *Verdict) {
	due := verdict.Price
	if verdict.turn != nil {
		due = verdict.turn.Due
	}
	var skipped PerLimit
	v.charge(due, verdict.Wait, &skipped)
	verdict.Skipped = v.Set.CostsOf(&skipped)
}

// CostsOf names the numbers that are not 0.
func (s *Set) CostsOf(numbers *PerLimit) wire.Costs {
	if *numbers == (PerLimit{}) {
		return ""
	}
	named := map[string]int64{}
	for i, name := range s.Names {
		if numbers[i] != 0 {
			named[name] = numbers[i]
		}
	}
	return wire.NewCosts(named)
}
