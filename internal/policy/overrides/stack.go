// Package overrides interprets the overrides in responses and writes. The HTTP API, the CLI and the dashboard all use
// it. It performs no I/O and never reads the clock.
//
// A stack is the layers of one target, which are linked through Then; nil is the empty stack. The catalog has the
// rules by which writes change a stack, and by which stacks give a key its limits.
package overrides

import (
	"cmp"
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

// Find returns the first layer of a stack that has one of these kinds, or nil.
func Find(stack *api.Override, kinds ...string) *api.Override {
	for ; stack != nil && !slices.Contains(kinds, policy.KindOf(stack)); stack = stack.Then {
	}
	return stack
}

// RemovableKinds has the values of [api.OverrideID.Kind].
var RemovableKinds = []string{api.KindPlan, api.KindTrial, api.KindContract, api.KindBoost, api.KindFile}

// IsRemovedBy reports whether a removal names a layer.
func IsRemovedBy(layer *api.Override, id api.OverrideID) bool {
	switch id.Kind {
	case "":
		return id.Action != "" && layer.Action == id.Action
	case api.KindFile:
		return layer.FromFile && !IsTemporary(layer)
	}
	return id.Kind == api.KindPlan || id.Kind == policy.KindOf(layer)
}

// EndsWith is like [IsRemovedBy] for a layer of a stack, but includes a contract that ends with a file's plan.
func EndsWith(stack, layer *api.Override, id api.OverrideID) bool {
	plan := Find(stack, api.KindPlan)
	endsPlan := plan != nil && IsRemovedBy(plan, id)
	return IsRemovedBy(layer, id) || endsPlan && policy.KindOf(layer) == api.KindContract
}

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

// KeptLongerBan reports whether a write was a ban that did nothing, because the stored one ends later.
func KeptLongerBan(write, stored *api.Override) bool {
	kept := cmp.Or(stored.Then, stored) // beneath a file's ban
	return IsBan(write) && write.TTL != 0 && Outlasts(kept, write)
}
