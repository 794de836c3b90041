// Package overrides interprets a key's overrides and predicts how a write will change them. The HTTP API, the CLI and the
// dashboard all use it. It performs no I/O and never reads the clock.
//
// A stack is an override together with the overrides beneath it, which are linked through Then; nil is the empty stack.
// The catalog applies writes with its own implementation, which is frozen with its formats, and a property test checks
// that the two agree.
package overrides

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Of returns the layers of a stack, from the top down.
func Of(stack *api.Override) (list []*api.Override) {
	for ; stack != nil; stack = stack.Then {
		list = append(list, stack)
	}
	return list
}

// IsBan reports whether o is a ban.
func IsBan(o *api.Override) bool { return o.Action == api.ActionBan }

// IsTemporary reports whether a stored layer or a write ends by itself.
func IsTemporary(o *api.Override) bool { return o.ExpiresInMS > 0 || o.IsTemporary() }

// IsPermanentPlan reports whether o is a plan without an end.
func IsPermanentPlan(o *api.Override) bool { return o.Plan != "" && !IsTemporary(o) }

// IsTerms reports whether o is a trial, a pending change of plan or limits, which are hard to bring back.
func IsTerms(o *api.Override) bool { return o.Action == "" && !IsPermanentPlan(o) }

// HaveSameEffect reports whether two layers give their keys the same action, plan or limits.
func HaveSameEffect(a, b *api.Override) bool {
	return a.Action == b.Action && a.Plan == b.Plan && slices.Equal(a.Limits, b.Limits)
}

// Permanent returns what is left of a stack after all its temporary layers have ended, or nil.
func Permanent(stack *api.Override) *api.Override {
	for stack != nil && IsTemporary(stack) {
		stack = stack.Then
	}
	return stack
}

// BillingDay returns the day on which a stack starts the months of its keys, or 0 if no layer names one.
func BillingDay(stack *api.Override) int64 {
	for _, layer := range Of(stack) {
		if day := policy.BillingDay(layer); day != 0 {
			return day
		}
	}
	return 0
}

// Left returns how long a temporary layer or write lasts. That is 0 for an until that no node has resolved yet.
func Left(o *api.Override) time.Duration {
	return max(time.Duration(o.TTL), time.Duration(o.ExpiresInMS)*time.Millisecond)
}

// Outlasts reports whether a ends later than b.
func Outlasts(a, b *api.Override) bool {
	if !IsTemporary(a) || !IsTemporary(b) {
		return IsTemporary(b)
	}
	haveSameEnd := a.Until != "" && a.Until == b.Until
	return !haveSameEnd && Left(a) > Left(b)+time.Millisecond // responses round up
}
