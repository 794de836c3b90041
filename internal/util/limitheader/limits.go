package limitheader

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// Limit is one limit of a decision, and its state.
type Limit struct {
	Budget int    // 0 for the request's own, and from 1 for those in also
	Policy string // of its budget
	Name   string
	Unit   string

	Burst     int64
	Rate      int64         // tokens per Per
	Per       time.Duration // 0 for a month and for a concurrency limit
	Window    time.Duration // 0 for a concurrency limit
	Remaining int64

	ResetSeconds int64 // until it is full
	RetrySeconds int64 // until it would allow the same take; 0 unless the take was denied

	Excess  time.Duration // how far [Limit.WaitSeconds] has been rounded up
	IsFixed bool          // it is a fixed window
	ResetAt int64         // the Unix time at which WaitSeconds are over; set by [Report.With]

	Binding       bool // the cluster has named it as the tightest of its budget
	DeniesNothing bool // it is a shadow limit, or has overage
	Unenforced    bool // its whole budget denies nothing for now: it is in shadow mode, off or exempt
}

// Limits are the limits that a caller is told about, in the order of their budgets.
type Limits []Limit

// Select turns all limits of a decision into those that its caller should obey. It reuses the memory of all.
//
//	limit                                is            because
//	a shadow limit, or one with overage  left out      callers would slow down for it
//	of a budget that isn't enforced      shown full    likewise, but headers must not vanish when an operator flips a switch
//	closed, and has denied nothing       left out      the take costs nothing of it, so the next one passes too
//	with more credits than its size      enlarged      see Quota
//	out of permits                       free in 1 s   most permits are released long before they expire
func Select(all []Limit) Limits {
	qualifyNames(all)
	isAlone := len(all) == 1
	listed := all[:0]
	for _, l := range all {
		l.Burst = Quota(l.Burst, l.Remaining)
		if l.Unenforced {
			l.Remaining, l.ResetSeconds, l.RetrySeconds = l.Burst, 0, 0
		}
		if l.lacksPermits() {
			l.RetrySeconds, l.Excess = 1, 0
		}
		isIdle := l.Burst == 0 && l.RetrySeconds == 0
		if l.DeniesNothing || isIdle && (l.Unenforced || !l.Binding) {
			continue
		}
		if isIdle && isAlone { // the take has spent the last credits; beside other limits, it may have needed none
			l.ResetSeconds = noRefillSeconds
		}
		listed = append(listed, l)
	}
	return listed
}

// lacksPermits reports whether a concurrency limit has denied. Blocks and bans have no window either, but no size.
func (l Limit) lacksPermits() bool { return l.Window == 0 && l.Burst > 0 && l.RetrySeconds > 0 }

// RetryAfter returns the header for a denial, whose wait is this many seconds if no permit is released.
func (ls Limits) RetryAfter(seconds int64) string {
	if slices.ContainsFunc(ls, Limit.lacksPermits) {
		seconds = ls.Tightest().RetrySeconds
	}
	return strconv.FormatInt(seconds, 10)
}

// noRefillSeconds is what a denial says if no refill would help.
const noRefillSeconds = 60

// qualifyNames renames each limit whose name an earlier budget has, too: "month" becomes "org/month". If that budget
// even has the same policy, the name includes the position in also, from 1: "org#2/month".
func qualifyNames(all []Limit) {
	for i := len(all) - 1; i > 0 && all[i].Budget > 0; i-- { // backwards, so that the earlier names are still plain
		l := &all[i]
		switch {
		case slices.ContainsFunc(all[:i], func(o Limit) bool { return o.Name == l.Name && o.Policy == l.Policy }):
			l.Name = fmt.Sprintf("%s#%d/%s", l.Policy, l.Budget, l.Name)
		case slices.ContainsFunc(all[:i], func(o Limit) bool { return o.Name == l.Name }):
			l.Name = l.Policy + "/" + l.Name
		}
	}
}

// Quota returns the size of a limit for a header. With credits, more can remain than the limit has, but readers of
// headers subtract one from the other, and take a quota of 0 for a ban.
func Quota(limit, remaining int64) int64 { return max(limit, remaining) }

// WaitSeconds returns the time until the limit is full, or if it has denied the take, until it would allow it.
func (l *Limit) WaitSeconds() int64 {
	if l.RetrySeconds > 0 {
		return l.RetrySeconds
	}
	return l.ResetSeconds
}

// Violated returns the names of the limits that have denied the take.
func (ls Limits) Violated() (names []string) {
	for i := range ls {
		if ls[i].RetrySeconds > 0 {
			names = append(names, ls[i].Name)
		}
	}
	return names
}

// Tightest returns the limit for headers that can describe only one, or nil if there is none. After a denial, that is
// the one with the longest wait. Otherwise, it is the tightest limit of the budget that will run out first.
func (ls Limits) Tightest() (tightest *Limit) {
	for rest := ls; len(rest) > 0; {
		var l *Limit
		if l, rest = rest.cutBudget(); tightest == nil || l.runsOutBefore(tightest) {
			tightest = l
		}
	}
	return tightest
}

// cutBudget returns the tightest limit of the first budget, and the limits of the other budgets.
func (ls Limits) cutBudget() (tightest *Limit, rest Limits) {
	tightest = &ls[0]
	for rest = ls[1:]; len(rest) > 0 && rest[0].Budget == tightest.Budget; rest = rest[1:] {
		if l := &rest[0]; l.isTighter(tightest) {
			tightest = l
		}
	}
	return tightest, rest
}

// isTighter compares two limits of one budget.
func (l *Limit) isTighter(other *Limit) bool {
	if l.RetrySeconds != other.RetrySeconds {
		return l.RetrySeconds > other.RetrySeconds
	}
	return l.Binding || !other.Binding && l.hasSmallerShare(other)
}

// runsOutBefore compares the tightest limits of two budgets.
func (l *Limit) runsOutBefore(other *Limit) bool {
	switch {
	case l.Unenforced != other.Unenforced:
		return other.Unenforced
	case l.RetrySeconds != other.RetrySeconds:
		return l.RetrySeconds > other.RetrySeconds
	case l.Unit != other.Unit: // their numbers can't be compared
		return l.hasSmallerShare(other)
	case l.Remaining != other.Remaining:
		return l.Remaining < other.Remaining
	}
	return l.WaitSeconds() > other.WaitSeconds()
}

func (l *Limit) hasSmallerShare(other *Limit) bool {
	return tokenmath.Tighter(l.Remaining, max(1, l.Burst), other.Remaining, max(1, other.Burst))
}
