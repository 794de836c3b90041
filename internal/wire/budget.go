package wire

import (
	"errors"

	"github.com/rlstore/rlstore/api"
)

// Budget places an operation in a request with several budgets. The zero value is for an operation on its own.
//
// Such a request has an operation for each budget. They follow each other in one batch, and differ only in their
// Budget.Index, PolicyIndex, Key and Receipt. A shard applies all of them or none, and gives each a result:
//
//   - If one fails, all do. They fail unless they have the same slot, and differ in their policy or key.
//   - If one is denied, all are. Only those that lack tokens have a wait.
//   - All have the same id of a hold. It settles them together.
//   - If one take has a receipt, all do.
//
// Above the log, only package multibudget uses the fields to find where a request begins and ends.
type Budget struct {
	Index uint8 // 0 for the request's own
	Count uint8 // 2 to [MaxBudgets]
}

// MaxBudgets is the largest [Budget.Count].
const MaxBudgets = 1 + api.MaxAlso

// CheckAlso returns a problem if a request has too many further budgets.
func CheckAlso(n int) error {
	if n > api.MaxAlso {
		return invalidf("also has %d budgets; the maximum is %d", n, api.MaxAlso)
	}
	return nil
}

// HasAlso reports whether op is one of several budgets of its request.
func (op *Op) HasAlso() bool { return op.Budget.Count != 0 }

// Len returns how many operations the request has.
func (b Budget) Len() int { return max(1, int(b.Count)) }

// HasNext reports whether the next operation belongs to the same request, so that a batch must not end here.
func (b Budget) HasNext() bool { return b.Index+1 < b.Count }

// Follows reports whether b may come directly after previous.
func (b Budget) Follows(previous Budget) bool {
	if previous.HasNext() {
		return b == Budget{previous.Index + 1, previous.Count}
	}
	return b.Index == 0
}

var errBrokenBudgets = errors.New("the budgets of a request are incomplete, out of order, or of different kinds")

// AllowsBudgets reports whether operations of this kind can have a [Budget] and a priority.
func (k Kind) AllowsBudgets() bool {
	return k == Take || k == Peek || k == Refund || k == Reserve || k == Acquire
}

func (b Budget) encode() byte { return b.Count<<4 | b.Index }

func decodeBudget(encoded byte) (b Budget, ok bool) {
	b = Budget{encoded & 0x0f, encoded >> 4}
	return b, 2 <= b.Count && b.Count <= MaxBudgets && b.Index < b.Count
}
