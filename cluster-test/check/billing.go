package check

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// BillingChecker adds up what the callers of one policy were told, by the tables in docs/usage-reference.md,
// and compares that with listings.
// It knows nothing of levels, so it can't repeat the mistakes of a limit, which may forget.
//
// It expects exactly one number for each row, with these exceptions:
//
//   - A sale that may or may not have reached the cluster by then gives a range.
//   - So does one whose time is not known well enough to choose a window. The key's total is still exact.
//   - The tokens of a key without usage may be in the row for overflow. The policy's total is still exact.
type BillingChecker struct {
	sales map[string][]*Sale // by key
	all   []*Sale
}

// Sale is an operation that may change a key's usage. A peek only tells the billing checker that the key has these
// meters.
type Sale struct {
	*Op                   // without an Answer, it may have been served from memory
	Meters []oracle.Meter // of its key
	Limits []oracle.Limit // of its key, and then those of the pool
	// It was decided between these times of day, by the cluster's clock.
	From, To int64
	// The cluster has learned of it between these times, by the recorder's clock. Late is Forever if it may never have.
	Early, Late int64
	// Off means that enforcement was off, or that the key's override had an action, except deny for a refund.
	// Only the answer to a take always
	// says so.
	Off bool
	// MayOverflow means that the cluster may have had no room for its key.
	MayOverflow bool
	HasAlso     bool // it is one of several budgets
	Shadow      bool // its policy is in shadow mode; only for [BillingChecker.CheckAdmissions]
	Banned      bool // the key's override denies it
	Postings    bool // it was decided in format 5 or later
	// HidesCredits means that its answer has no balance, as for the refunds that the Go client makes by itself.
	HidesCredits bool
	Restores     int // how many came before it; each begins another cluster time
}

// Listing is a complete answer to GET /v1/usage with window=all.
type Listing struct {
	Call, Return int64 // like those of an [Op]
	Policy       string
	Rows         []api.Usage
	Parts
}

// Parts says which rows must say how they were paid.
type Parts struct {
	Postings bool      // the cluster has format 5 or later
	Since    time.Time // if not zero, it had format 4 until then
}

// predates reports whether a row is from format 4, and hasn't changed since. It then has only from_credits.
func (p Parts) predates(row *api.Usage) bool {
	mayBeOld := !p.Postings || row.WindowStart != nil && row.WindowStart.Before(p.Since)
	return mayBeOld && row.Included == 0 && row.Owed == 0 && row.Overage == 0
}

// Add adds a sale. The sales that the cluster has decided must be added in that order.
func (t *BillingChecker) Add(s *Sale) {
	if t.sales == nil {
		t.sales = map[string][]*Sale{}
	}
	if s.Meters == nil && len(s.Limits) > 0 && s.Limits[0].Credits { // it has accounts even without keep
		s.Meters = []oracle.Meter{s.Limits[0].AsMeter()}
	}
	t.sales[s.Key], t.all = append(t.sales[s.Key], s), append(t.all, s)
}

// Keys returns the keys that have sales, sorted.
func (t *BillingChecker) Keys() []string { return slices.Sorted(maps.Keys(t.sales)) }

// Check returns what is wrong with a listing. latest is the latest time of day that the cluster has had, because that
// decides which windows it may have dropped.
func (t *BillingChecker) Check(l *Listing, latest int64) (found Violations) {
	report := func(key, what string) {
		found.add(WrongUsage, "in the listing of %s from %v to %v, %.40q %s%s",
			l.Policy, time.Duration(l.Call), time.Duration(l.Return), key, what, t.story(key, l))
	}
	rows, listed := map[string][]api.Usage{}, int64(0)
	for key := range t.sales {
		rows[key] = nil
	}
	for _, row := range l.Rows {
		if t.records(row.LimitName) { // the other rows show levels
			rows[row.Key], listed = append(rows[row.Key], row), listed+row.Used
			if !l.predates(&row) && !addsUp(&row) {
				report(row.Key, fmt.Sprintf("has a row whose parts don't add up: %s", parts(&row)))
			}
		}
	}
	delete(rows, api.OverflowKey)
	var total span
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		var diffs []string
		bills := t.bills(key, l, latest)
		for _, b := range bills {
			diffs = append(diffs, b.diff(rows[key]))
		}
		if total = total.plus(totalOfAny(bills)); !slices.Contains(diffs, "") {
			report(key, diffs[len(diffs)-1])
		}
	}
	if found == nil && !total.has(listed) {
		report(api.OverflowKey, fmt.Sprintf("and the keys have used %d together, want %v", listed, total))
	}
	return found
}

// totalOfAny returns a span that covers the total of each bill.
func totalOfAny(bills []*bill) span {
	sum := span{math.MaxInt64, math.MinInt64}
	for _, b := range bills {
		all := b.total()
		sum = span{min(sum.lo, all.lo), max(sum.hi, all.hi)}
	}
	return sum
}

// addsUp reports whether each token of a row was paid in one way.
func addsUp(row *api.Usage) bool {
	sum := row.Included + row.FromCredits + row.Owed + row.Overage
	return sum == row.Used && min(row.Included, row.FromCredits, row.Owed, row.Overage) >= 0
}

func parts(row *api.Usage) string {
	return fmt.Sprintf("used %d, included %d, from_credits %d, owed %d, overage %d",
		row.Used, row.Included, row.FromCredits, row.Owed, row.Overage)
}

// records reports whether any key has had a meter with this name.
func (t *BillingChecker) records(name string) bool {
	for _, sales := range t.sales {
		for _, s := range sales {
			if slices.ContainsFunc(s.Meters, func(m oracle.Meter) bool { return m.Name == name }) {
				return true
			}
		}
	}
	return false
}

// bills returns the bills of a key that a listing may show: one for each moment at which it may have read the key.
func (t *BillingChecker) bills(key string, l *Listing, latest int64) (bills []*bill) {
	sales := t.sales[key]
	for n := range len(sales) + 1 {
		if n < len(sales) && (sales[n].fromMemory() || sales[n].Late < l.Call) {
			continue
		}
		b := newBill()
		for i, s := range sales {
			if i < n || s.fromMemory() {
				b.add(s)
			}
		}
		b.close(l, latest)
		if bills = append(bills, b); n < len(sales) && sales[n].Early > l.Return {
			break
		}
	}
	return bills
}

// story lists the last sales of a key before a listing, for a message. It leaves out takes that don't count.
func (t *BillingChecker) story(key string, l *Listing) (text string) {
	sales := slices.DeleteFunc(slices.Clone(t.sales[key]), func(s *Sale) bool {
		return s.Early > l.Return || s.Kind == wire.Take && s.Answer != nil && !s.served()
	})
	for _, s := range sales[max(0, len(sales)-storyLength):] {
		a := cmp.Or(s.Answer, &oracle.Answer{Source: "nobody"})
		text += fmt.Sprintf("\n    %s %s %d by %s", clock(s.From), s.Kind, s.Cost, cmp.Or(a.Source, api.SourceStore))
		for _, detail := range []struct {
			applies bool
			text    any
		}{
			{len(s.Costs) > 0, s.Costs}, {s.Overdraw, "overdraw"}, {s.KeepUsage, "keep_usage"}, {s.Off, "off"},
			{a.WaitMS > 0, fmt.Sprint("waits ", a.WaitMS)}, {s.Priority, "priority"}, {s.Grant != nil, s.Grant}, {a.Credits != 0, fmt.Sprint("credits ", a.Credits)},
			{s.Kind.MakesHold() && !a.Allowed, "denied"}, {s.Atomic != 0, "atomic"},
			{s.Node != "", s.Node}, {a.Revision != 0, fmt.Sprint("revision ", a.Revision)},
			{a.Receipt+s.Receipt != "", a.Receipt + s.Receipt}, {s.holdID() != nil, fmt.Sprintf("hold %x", s.holdID())},
		} {
			if detail.applies {
				text += fmt.Sprint(", ", detail.text)
			}
		}
	}
	return text
}

const storyLength = 60

func clock(wall int64) string { return time.Unix(0, wall).UTC().Format("2006-01-02T15:04:05.000") }

// span is a range of tokens or times.
type span struct{ lo, hi int64 }

func exactly(n int64) span { return span{n, n} }

func (s span) plus(o span) span { return span{s.lo + o.lo, s.hi + o.hi} }

func (s span) has(n int64) bool { return s.lo <= n && n <= s.hi }

// orNothing returns the span for tokens that may not count.
func (s span) orNothing() span { return span{min(s.lo, 0), max(s.hi, 0)} }

func (s span) String() string {
	if s.lo == s.hi {
		return fmt.Sprint(s.lo)
	}
	return fmt.Sprintf("%d to %d", s.lo, s.hi)
}
