package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Budget names a further policy and key that a request must fit. See [Also].
type Budget = api.Budget

// Also adds a budget to a take, peek, refund, reservation or permit: all budgets are charged, or none. Use it up to
// seven times. All keys need the same {tag}, and no policy may have a pool. [State.Budgets] describes each budget.
//
// The store decides such calls, whatever the policies' modes. In an outage, a take is allowed only if on_unavailable is
// "open" for all of them.
func Also(policy, key string) TakeOption {
	return func(item *batcher.Item) {
		also := ensureAlso(item)
		also.Budgets = append(also.Budgets, Budget{Policy: policy, Key: key})
	}
}

// Priority lets a call use the headroom of its limits.
func Priority() TakeOption { return func(item *batcher.Item) { item.Priority = true } }

func ensureAlso(item *batcher.Item) *batcher.Also {
	if item.Also == nil {
		item.Also = new(batcher.Also)
	}
	return item.Also
}

// setReceipts gives a refund the receipts of its take.
func setReceipts(item *batcher.Item, receipts wire.Receipts) {
	if len(receipts) > 0 {
		item.Receipt = receipts[0]
	}
	if len(receipts) > 1 {
		ensureAlso(item).Receipts = receipts
	}
}

// itemCount returns how many items a request with these further budgets needs.
func itemCount(also []Budget) int {
	if len(also) > api.MaxAlso {
		return 1
	}
	return 1 + len(also)
}

// addBudgets derives the items for further budgets from items[0]. If there are too many, checkItem will fail.
func addBudgets(items []batcher.Item, also []Budget) {
	if len(also) > api.MaxAlso {
		items[0].Also = &batcher.Also{Budgets: also}
		return
	}
	items[0].Budget.Count, items[0].Also = uint8(1+len(also)), nil
	for i, b := range also {
		next := &items[1+i]
		*next = items[0]
		next.Budget.Index, next.Policy, next.Inline, next.Key = uint8(1+i), b.Policy, "", b.Key
	}
}

// checkAlso is the part of checkItem for an item whose further budgets have no items yet.
func checkAlso(item *batcher.Item) error {
	if !item.Kind.AllowsBudgets() {
		return invalidRequest("Also is only for takes, peeks, refunds, reservations and permits")
	}
	n, receipts := len(item.Also.Budgets), item.Also.Receipts
	if receipts == nil && item.Receipt != "" {
		receipts = wire.Receipts{item.Receipt}
	}
	return toClientError(cmp.Or(wire.CheckAlso(n), receipts.CheckAlso(n)))
}

// checkRequest is checkItem for all budgets of a request.
func checkRequest(request []batcher.Item) error {
	for i := range request {
		if err := checkItem(&request[i]); err != nil {
			return errorFromProblem(request[i].Budget.Problem(err))
		}
	}
	return nil
}

// submitBudgets is [Client.submitItem] for a valid item with Also. It also hands keys over, and applies failure rules.
func (c *Client) submitBudgets(ctx context.Context, item *batcher.Item) (opResult, error) {
	call := c.newCall(itemCount(item.Also.Budgets))
	defer c.freeCall(call)
	call.Items[0], call.operation = *item, item.Kind.String()
	addBudgets(call.Items, item.Also.Budgets)
	for i, receipt := range item.Also.Receipts {
		call.Items[i].Receipt = receipt
	}
	results, err := c.decideEach(ctx, call)
	if err != nil {
		return opResult{}, err
	}
	return opResult{results[0].Decision, call.refunded, call.hold}, results[0].Err
}

// makeResults gives each item its index in call.results. The budgets of a request share one, except for a door.
func (call *storeCall) makeResults() {
	n := 0
	for i := range call.Items {
		item := &call.Items[i]
		if item.Index = n; !item.Budget.HasNext() || call.encodable != nil {
			n++
		}
	}
	if call.results = make([]BatchResult, n); n < len(call.Items) {
		call.merges = slices.Grow(call.merges[:0], n)[:n]
	}
}

// budgetMerge collects the results of a request's budgets, which arrive in order and from one reply.
type budgetMerge struct {
	top        uint8 // the index of the tightest budget
	tightness  wire.Tightness
	receipts   [wire.MaxBudgets]wire.Receipt
	shadowedBy string
	charged    bool
}

// receiveBudget is the part of [storeCall.receive] for one of several budgets.
func (call *storeCall) receiveBudget(item *batcher.Item, set *wire.LimitSet, r *wire.Result) {
	d, m, i := &call.results[item.Index].Decision, &call.merges[item.Index], item.Budget.Index
	if d.Budgets == nil {
		d.Budgets, *m = make([]State, item.Budget.Count), budgetMerge{}
		d.Cost, d.inline, d.costs, d.Duplicate = item.Cost, item.Inline, item.Costs, r.Duplicate
		d.Allowed = r.Allowed(set)
	}
	r.ClearRetriesIfExempt(set)
	s := &d.Budgets[i]
	s.Policy, s.Key, s.Commit = item.Policy, item.Key, r.Commit
	s.fill(set, r, item.Kind)
	if t := r.Tightness(set); i == 0 || t.Exceeds(m.tightness) {
		m.top, m.tightness = i, t
	}
	call.keepSingle(r)
	limit, charged := r.Shadow(set)
	m.receipts[i], m.shadowedBy, m.charged = r.Receipt, cmp.Or(m.shadowedBy, limit), m.charged || charged
	if d.Wait = max(d.Wait, wire.FromMicros(r.WaitUS)); item.Budget.HasNext() {
		return
	}
	d.describeBudget(int(m.top))
	d.Receipt, d.Shadowed = wire.JoinReceipts(m.receipts[:item.Budget.Count]), m.shadowedBy != ""
	if m.charged {
		d.ShadowedBy = m.shadowedBy
	}
}

// describeBudget makes the top of s describe one of its budgets.
func (s *State) describeBudget(i int) {
	budgets := s.Budgets
	*s = budgets[i]
	s.Budgets = budgets
}

// allFailOpen reports whether the failure rules may allow a take with several budgets.
func (c *Client) allFailOpen(request []batcher.Item) bool {
	for i := range request {
		set := c.dir.Policies.Get(request[i].Policy)
		if !c.hasFailureRule(&request[i]) || set != nil && set.OnUnavailable != wire.FailOpen {
			return false
		}
	}
	return true
}

// decideBudgetsInOutage allows a take that has failed with err, if the failure rules of all its budgets do.
func (call *storeCall) decideBudgetsInOutage(ctx context.Context, start time.Time, request []batcher.Item, err error) {
	c := call.client
	if request[0].Kind != wire.Take {
		return
	}
	isEnforced := func(item batcher.Item) bool { return c.unenforced(&item, err) == nil }
	allOff := call.encodable != nil && !slices.ContainsFunc(request, isEnforced)
	var votes [wire.MaxBudgets]membucket.Decision
	var sets [wire.MaxBudgets]*wire.LimitSet // nil for a policy that the client doesn't know
	var keys [wire.MaxBudgets]wire.BudgetKey
	for i := range request {
		item := &request[i]
		if allOff {
			sets[i] = c.unenforced(item, err)
		}
		if sets[i] != nil {
			votes[i] = c.memory.AllowUncharged(item.Policy, sets[i])
		} else if votes[i], sets[i], _ = c.decideInOutage(ctx, start, item, err); !votes[i].Decided() {
			return
		}
		set := cmp.Or(sets[i], &wire.LimitSet{Policy: item.Policy})
		keys[i] = wire.BudgetKey{Set: set, Key: item.Key, Slot: api.Slot(item.Key)}
	}
	if wire.CheckTogether(keys[:len(request)]) != nil { // the store would never allow it
		return
	}
	var budgets []State
	var receipts wire.Receipts
	for i := range request {
		item := &request[i]
		call.results[item.Index] = BatchResult{}
		call.setFromMemory(item, &votes[i], sets[i])
		budgets, receipts = append(budgets, call.results[item.Index].State), append(receipts, votes[i].Receipt(&item.Op))
	}
	d := &call.results[request[0].Index]
	d.Budgets, d.Receipt = budgets, wire.JoinReceipts(receipts)
	d.describeBudget(0)
}

// refundBudgets is [Client.Refund] for a take with several budgets.
func (c *Client) refundBudgets(ctx context.Context, d *Decision) error {
	receipts, err := wire.ParseReceipts(d.Receipt)
	if err != nil {
		return toClientError(err)
	}
	own := &d.Budgets[0]
	refund := batcher.Item{Policy: own.Policy, Inline: d.inline, Op: wire.Op{
		Kind: wire.Refund, Key: own.Key, Cost: d.Cost, Costs: d.costs, RequestID: refundID(own.Commit),
	}}
	_, _, counted := receipts.Price()
	if receipts == nil {
		receipts, refund.Costs = d.chargedBudgets()
		counted = d.Allowed && slices.Contains(receipts, "")
	}
	if !counted {
		return nil
	}
	for _, b := range d.Budgets[1:] {
		Also(b.Policy, b.Key)(&refund)
	}
	setReceipts(&refund, receipts)
	_, err = c.submitItem(ctx, time.Now(), &refund)
	return err
}

// chargedBudgets is like [Decision.chargedCosts] for an allowed take without a receipt. A budget that has paid nothing
// gets a receipt that says so, and the others get none.
func (d *Decision) chargedBudgets() (wire.Receipts, wire.Costs) {
	receipts, costs := make(wire.Receipts, len(d.Budgets)), maps.Collect(d.costs.All())
	paid := map[string]bool{} // by the name of a limit
	for i, b := range d.Budgets {
		if !isCounted(b.Source) || b.RetryAfter > 0 {
			receipts[i] = wire.ReceiptForNothing
			continue
		}
		paid[b.LimitName] = true
		for _, l := range b.Limits {
			paid[l.Name] = paid[l.Name] || !l.Shadow || l.RetryAfter == 0
		}
	}
	for name := range paid {
		if !paid[name] {
			costs[name] = 0
		}
	}
	return receipts, wire.NewCosts(costs)
}
