package wire

import (
	"cmp"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tokenmath"
)

// Callers see one request and one response where a batch has an operation for each [Budget]. Nodes and the Go client
// share these rules for going from one to the other.

// Len returns how many operations the request has.
func (b Budget) Len() int { return max(1, int(b.Count)) }

// CheckAlso returns a problem if a request has too many further budgets.
func CheckAlso(n int) error {
	if n > api.MaxAlso {
		return invalidf("also has %d budgets; the maximum is %d", n, api.MaxAlso)
	}
	return nil
}

// Problem returns the problem of a request whose budget b has failed with err.
func (b Budget) Problem(err error) *api.Problem {
	p := api.AsProblem(err)
	if b.Index == 0 {
		return p
	}
	return api.NewProblem(p.Code, "also[%d]: %s", b.Index-1, cmp.Or(p.Detail, p.Title))
}

// BudgetKey is a budget whose policy has been looked up.
type BudgetKey struct {
	Set  *LimitSet
	Key  string
	Slot uint16
}

// CheckTogether returns a problem unless the budgets can be in one request, however the shards are split.
func CheckTogether(budgets []BudgetKey) *api.Problem {
	for i, b := range budgets {
		if b.Set.PoolLimits != 0 {
			return api.NewProblem(api.InvalidRequest, "policy %q has a pool, so it has a slot of its own, whatever the "+
				"{tag} of its keys; it can't be combined with also, so send a request of its own", b.Set.Policy)
		}
		if b.Slot != budgets[0].Slot {
			return api.NewProblem(api.InvalidRequest, "the keys of a request must have the same slot, but %q and %q "+
				`don't; put the same {tag} into all of them, as in "{acme}ann" and "{acme}"`, budgets[0].Key, b.Key)
		}
		for _, earlier := range budgets[:i] {
			if earlier.Key == b.Key && earlier.Set.Policy == b.Set.Policy {
				return api.NewProblem(api.InvalidRequest,
					"the request has key %q of policy %q twice; name each budget once", b.Key, b.Set.Policy)
			}
		}
	}
	return nil
}

// Tightness says how much a budget holds its request back. The top of a response describes the tightest budget.
type Tightness struct {
	enforcement     Enforcement
	retryUS, waitUS uint64
	remaining, size int64 // size is 0 for credits, which have none
}

// Tightness returns the tightness of a result with limits.
func (r *Result) Tightness(set *LimitSet) Tightness {
	v := &r.Limits[r.BindingIndex]
	size := set.Limits[r.BindingIndex].Burst
	if set.Limits[r.BindingIndex].Credits && r.Credits > 0 {
		size = 0
	}
	return Tightness{set.Enforcement, v.RetryAfterUS, r.WaitUS, v.Remaining, size}
}

// Exceeds reports whether t is tighter than u. Enforced budgets come first, then the longest wait, then the smallest
// share that is left, and then the fewest tokens.
func (t Tightness) Exceeds(u Tightness) bool {
	switch {
	case t.enforcement != u.enforcement:
		return t.enforcement < u.enforcement
	case t.retryUS != u.retryUS:
		return t.retryUS > u.retryUS
	case t.waitUS != u.waitUS:
		return t.waitUS > u.waitUS
	case t.size == 0 || u.size == 0:
		return t.remaining < u.remaining
	case t.remaining < u.remaining:
		return !tokenmath.Tighter(u.remaining, u.size, t.remaining, t.size)
	}
	return tokenmath.Tighter(t.remaining, t.size, u.remaining, u.size)
}

// Shadow returns the limit of a budget that would have denied an allowed request, or "", and whether the budget was
// charged. If any budget was, that limit is the request's [api.Decision.ShadowedBy].
func (r *Result) Shadow(set *LimitSet) (limit string, charged bool) {
	if !r.Shadowed {
		return "", set.Enforcement != EnforceOff
	}
	if i := r.ShadowedBy(set); i >= 0 {
		return set.Limits[i].Name, true
	}
	return set.Limits[r.BindingIndex].Name, false
}

// HasCredits reports whether r.Credits is a balance. Only a shard knows that, and no failure rule.
func (r *Result) HasCredits(set *LimitSet) bool { return r.Commit.Shard != 0 && set.CreditLimit() >= 0 }

// ReceiptForNothing is the receipt of a zero [Charge].
const ReceiptForNothing Receipt = "\x00"

// receiptSeparator is between the budgets in the text of a receipt.
const receiptSeparator = "."

// JoinReceipts returns one text for the receipts of all budgets, or "" if none has any.
func JoinReceipts(receipts []Receipt) string {
	if cmp.Or(receipts...) == "" {
		return ""
	}
	text := make([]byte, 0, 256)
	for _, r := range receipts {
		text = append(cmp.Or(r, ReceiptForNothing).AppendText(text), receiptSeparator...)
	}
	return string(text[:len(text)-len(receiptSeparator)])
}

// Receipts has a receipt for each budget of a take.
type Receipts []Receipt

// ParseReceipts is the inverse of [JoinReceipts] and of [Receipt.Text]. Errors are [api.InvalidRequest] problems.
func ParseReceipts(text string) (receipts Receipts, _ error) {
	if text == "" {
		return nil, nil
	}
	for _, part := range strings.SplitN(text, receiptSeparator, MaxBudgets) {
		r, err := ParseReceipt(cmp.Or(part, text)) // an empty part is invalid, too
		if err != nil {
			return nil, err
		}
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// CheckAlso returns a problem if the take had another number of further budgets than its refund.
func (rs Receipts) CheckAlso(n int) error {
	if len(rs) != 0 && len(rs) != 1+n {
		return invalidf("the receipt is from a take with %d in also, but the refund has %d; "+
			"send the take's policy, key and also", len(rs)-1, n)
	}
	return nil
}

// Price returns the cost of the take. If no budget has charged or recorded it, counted is false and the cost is 1.
func (rs Receipts) Price() (cost int64, costs Costs, counted bool) {
	for _, r := range rs {
		if c, _ := r.Charge(); c.Charged || c.Recorded { // ParseReceipts has checked it
			return max(1, c.Cost), c.Costs, true
		}
	}
	return 1, "", false
}
