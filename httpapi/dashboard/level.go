package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// level is the state of one of a key's limits.
type level struct {
	api.LimitState
	Used        int64      // as on the usage page
	Unconfirmed int64      // in the current window
	Own         *api.Limit // nil for a limit of the pool
	Headroom    int64      // it is not part of Remaining
	Credits     *int64     // the balance; nil for a limit without credits
	kept        bool       // Used comes from the record of usage, and covers the same window as the limit
	leased      bool       // leases may hold some of the missing tokens
	outlasts    bool       // the limit won't be full when the current window ends
}

// Levels returns the key's limits, followed by those of the pool.
func (b *bucket) Levels() (levels []level) {
	if b.HasOtherLevels() {
		return nil
	}
	for i, state := range b.Limits {
		l := level{LimitState: state, Used: *state.Used, Headroom: b.Headroom[state.Name]}
		l.leased = b.policy.Mode == api.ModeLeased || b.policy.Mode == api.ModeAuto
		l.outlasts = state.RetryAfterMS > 0 && state.ResetAfterMS > state.RetryAfterMS
		if i < len(b.OwnLimits) {
			l.Own = new(b.OwnLimits[i])
			if b.Source == api.SourceOverride { // then the explanation lacks it
				l.Headroom = new(wire.Limit{Burst: state.Limit}).Share(policy.ParsePercent(l.Own.Headroom))
			}
			if l.Own.Credits {
				l.Credits = cmp.Or(b.Credits, new(int64))
			}
			l.kept = l.Own.Keep > 0
		}
		for _, h := range b.Histories {
			if newest, ok := h.current(); ok && h.LimitName == l.Name {
				l.Unconfirmed = newest.Unconfirmed
				// A debt can empty the whole next window. Half a window leaves room for the time between the two reads.
				middleOfNext := newest.WindowEnd.Add(newest.WindowEnd.Sub(*newest.WindowStart) / 2)
				l.outlasts = l.outlasts || state.ResetAfterMS > time.Until(middleOfNext).Milliseconds()
			}
		}
		levels = append(levels, l)
	}
	return levels
}

// HasOtherLevels reports whether the cluster's numbers belong to other limits than the key's. They are the
// policy's if an action or a ban covers a limit with the rate 0.
func (b *bucket) HasOtherLevels() bool {
	if b.Source != api.SourceOverride || !slices.ContainsFunc(b.Layers, isTerms) {
		return false
	}
	own := b.Limits[:min(len(b.Limits), len(b.OwnLimits))]
	return !slices.EqualFunc(own, b.OwnLimits, func(state api.LimitState, l api.Limit) bool {
		return state.Name == l.Name && state.Limit == cmp.Or(l.Burst, l.Max, l.Rate)
	})
}

// Bar returns l with all that is gone as its Used, and all that the key can use as its Limit.
func (l level) Bar() level {
	l.Used += l.lacking()
	if l.Credits != nil {
		l.Limit = l.Used + l.Remaining + l.Headroom
	}
	return l
}

// lacking returns how many tokens of the allowance are gone, although the record of usage doesn't have them.
func (l level) lacking() int64 {
	if !l.kept {
		return 0
	}
	left := l.Remaining + l.Headroom
	if l.Credits != nil {
		left = max(0, left-*l.Credits)
	}
	return max(0, l.Limit-left-l.Used-l.Unconfirmed)
}

// UsedUpLimit returns the name of an enforced limit that has nothing left, or "".
func (b *bucket) UsedUpLimit() string {
	denies := func(l api.LimitState) bool {
		return l.Remaining == 0 && !l.Shadow && !slices.Contains(b.Overage, l.Name)
	}
	if i := slices.IndexFunc(b.Limits, denies); i >= 0 {
		return b.Limits[i].Name
	}
	return ""
}

// Unit returns what a token stands for, or "" if the key's limits don't agree.
func (b *bucket) Unit() string {
	if slices.ContainsFunc(b.OwnLimits, func(l api.Limit) bool { return l.Unit != b.OwnLimits[0].Unit }) {
		return ""
	}
	return b.State.Unit
}

// Remark explains why what is used and what is left don't add up to the limit. It returns "" if they do.
func (l level) Remark() string {
	amount := func(n int64) string { return formatAmounts(l.Unit, n) }
	switch lacking := l.lacking(); {
	case lacking > 0 && l.leased: // reading the history has ended the nodes' leases
		return fmt.Sprintf("Another %s are unavailable. They are leased, went toward a debt from an earlier window, "+
			"or were used before the key's billing day changed.", amount(lacking))
	case lacking > 0:
		return fmt.Sprintf("Another %s are unavailable. Either they were used before the key's billing day or windows "+
			"changed, or they are a debt from an earlier window in which the key exceeded its limit.", amount(lacking))
	case l.Headroom > 0:
		return fmt.Sprintf("The last %s are reserved for priority requests and don't count as left.", amount(l.Headroom))
	case l.Own == nil || l.Credits != nil:
		return ""
	}
	missing, traits := l.Limit-l.Remaining, wire.TraitsOf(*l.Own)
	switch over := l.Used - l.Limit; {
	case l.kept && l.Remaining > 0 && l.Used > missing:
		return fmt.Sprintf("Of this usage, %s no longer count against the limit, for example because of a reset.",
			amount(l.Used-missing))
	case over <= 0:
		return ""
	case l.Own.Overage:
		return "This limit never denies takes. Usage beyond it is recorded as overage."
	case traits.Resets && l.outlasts:
		return fmt.Sprintf("That is %s over the limit, because a reservation cost more than its estimate or a take "+
			"waits. The key has a debt, so the next window starts with less.", amount(over))
	case traits.Resets:
		return fmt.Sprintf("That is %s over the limit, for example because of an overdraw or a lowered limit.",
			amount(over))
	case traits.Window || traits.Permits:
		return fmt.Sprintf("That is %s over the limit. Takes are denied until the key is back under the limit.",
			amount(over))
	default:
		return fmt.Sprintf("The key has a debt of %s, from an overdraw, a commit above the estimate, "+
			"a waiting take or a lowered limit. New tokens must pay it off before another take is allowed.", amount(over))
	}
}
