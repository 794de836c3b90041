package overrides

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Ended returns the layers of a stack that a write with the same id will end. The write is no ban and no merge.
func Ended(stack, write *api.Override) []*api.Override {
	after := Of(write)
	for _, old := range Of(stack) {
		isCovered := IsPermanentPlan(old) || write.Action != "" && write.Action != old.Action
		if isCovered && IsTemporary(write) && write.Then == nil {
			after = append(after, old)
		}
	}
	return Lost(stack, after)
}

// EndedTerms is like [Ended], but only for the layers that [IsTerms] accepts. A pending change of plan also ends if its
// first plan becomes permanent. The write may be a ban or a merge, which end none.
func EndedTerms(stack, write *api.Override) []*api.Override {
	if IsBan(write) || write.Merge {
		return nil
	}
	ended := Ended(stack, write)
	return slices.DeleteFunc(Of(stack), func(old *api.Override) bool {
		cancelsChange := old.Plan != "" && !IsTemporary(write)
		return !IsTerms(old) || !cancelsChange && !slices.Contains(ended, old)
	})
}

// Lost returns the layers of a stack that don't go on in later ones. A change of the permanent plan is no loss.
func Lost(stack *api.Override, after []*api.Override) []*api.Override {
	return slices.DeleteFunc(Of(stack), func(old *api.Override) bool {
		return slices.ContainsFunc(after, func(next *api.Override) bool {
			lasts := next.Revision == old.Revision || !Outlasts(old, next)
			isChangeOfPlan := IsPermanentPlan(old) && IsPermanentPlan(next)
			return HaveSameEffect(old, next) && lasts || isChangeOfPlan
		})
	})
}

// KeptLongerBan reports whether a write was a ban that did nothing, because the stored one ends later.
func KeptLongerBan(write, stored *api.Override) bool {
	kept := cmp.Or(stored.Then, stored) // beneath a file's ban
	return IsBan(write) && write.TTL != 0 && Outlasts(kept, write)
}
