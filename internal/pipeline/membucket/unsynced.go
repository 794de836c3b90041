package membucket

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// spending is some tokens that a bucket has spent. If its key has meters, they all belong to the same window.
type spending struct {
	tokens      int64
	first, last int64 // the cluster's time of day when they were spent; 0 if the key has no meters
}

// unsynced lists what a bucket has spent and no sync has reported, oldest first. It has more than two elements only in
// an outage: one for each [wire.Windows.Step] with takes.
type unsynced []spending

// sameStep reports whether two times of day certainly belong to the same window.
func sameStep(a, b, step int64) bool {
	return a == b || a != 0 && b != 0 && step != 0 && a/step == b/step
}

func (u *unsynced) add(s spending, step int64) {
	if s.tokens == 0 {
		return
	}
	if n := len(*u); n > 0 && sameStep((*u)[n-1].last, s.last, step) {
		old := &(*u)[n-1]
		*old = spending{old.tokens + s.tokens, min(old.first, s.first), max(old.last, s.last)}
		return
	}
	*u = append(*u, s)
}

// since returns the tokens that may have been spent at or after a time of day.
func (u unsynced) since(start int64) (tokens int64) {
	for _, s := range u {
		if s.last == 0 || s.last >= start {
			tokens += s.tokens
		}
	}
	return tokens
}

// undo removes the tokens of the take with this charge, or without one, tokens of the window that contains now. It
// reports whether it had them.
func (u *unsynced) undo(tokens int64, c *wire.Charge, now, step int64) bool {
	i := slices.IndexFunc(*u, func(s spending) bool {
		if c != nil {
			return s.tokens >= tokens && c.Source == wire.FromSoft && s.first <= c.At && c.At <= s.last
		}
		return s.tokens >= tokens && sameStep(s.last, now, step)
	})
	if i < 0 {
		return false
	}
	if (*u)[i].tokens -= tokens; (*u)[i].tokens == 0 {
		*u = slices.Delete(*u, i, i+1)
	}
	return true
}
