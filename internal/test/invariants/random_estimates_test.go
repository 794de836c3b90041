package invariants

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// wouldBeServed reports whether a take would be allowed. A denial could start a block.
func (s *seller) wouldBeServed(sale *sale, take object) bool {
	return !slices.ContainsFunc(sale.customers, func(c *customer) bool {
		state := call[api.PeekResponse](s.store, "POST /v1/peek", c.request("priority", take["priority"]))
		lacks := func(l api.LimitState) bool { return l.RetryAfterMS > 0 || l.Remaining < take["cost"].(int64) }
		return !c.isCounted() || lacks(api.LimitState{Remaining: state.Remaining, RetryAfterMS: state.RetryAfterMS}) ||
			slices.ContainsFunc(state.Limits, lacks)
	})
}

// serveNothing cancels a reservation or refunds a take, and compares the accounts with those before.
func (s *seller) serveNothing() {
	sale, isTake := s.newSale(), s.oneIn(2)
	body := s.request(sale, "cost", sale.tokens, "priority", s.oneIn(3))
	s.note("serve nothing to %s for %d, with a take %t", sale.customers, sale.tokens, isTake)
	if !s.wouldBeServed(sale, body) {
		return
	}
	books := func() (text string) {
		for _, c := range sale.customers {
			var wallet api.CreditList
			if c.product.credits {
				wallet = c.credits()
			}
			text += describe(c.rows(), wallet) + "\n" + asJSON(c.left()) + " left\n"
		}
		return text
	}
	before := books()
	if isTake {
		call[any](s.store, "POST /v1/refund", s.request(sale, "receipt", call[api.Decision](s.store, "POST /v1/take", body).Receipt))
	} else {
		id := call[api.ReservationResponse](s.store, "POST /v1/reservations", body).ReservationID
		call[any](s.store, "POST /v1/reservations/"+id+"/cancel", nil)
	}
	if after := books(); after != before {
		s.violate(traceInvariant, "the books were\n%sand are\n%s", before, after)
	}
}

// reserveAndCommit makes a sale with an estimate instead of a take, if all its limits are enforced and allow that take.
func (s *seller) reserveAndCommit(sale *sale, take object) (isDone bool) {
	isEnforced := !slices.ContainsFunc(sale.customers, func(c *customer) bool { return c.product.enforcement != "enforce" })
	if !isEnforced || !s.wouldBeServed(sale, take) {
		return false
	}
	estimate := []int64{1, sale.tokens/2 + 1, sale.tokens + 10, sale.tokens * 2, sale.tokens + 100}[len(s.log)%5]
	for !s.wouldBeServed(sale, with(take, "cost", estimate)) {
		estimate = (estimate + sale.tokens) / 2
	}
	id := call[api.ReservationResponse](s.store, "POST /v1/reservations", with(take, "cost", estimate)).ReservationID
	s.noteDecision(sale, &api.Decision{Allowed: true, Receipt: s.commit(id, sale.tokens)}, nil, false)
	return true
}
