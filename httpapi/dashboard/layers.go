package dashboard

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// Layers returns the key's bans and overrides. The first one applies, and each uncovers the next when it ends.
func (b *bucket) Layers() (list []*api.Override) {
	for i := range b.Bans {
		list = append(list, overrides.Of(&b.Bans[i])...)
	}
	return append(list, b.Overrides()...)
}

// Overrides returns the layers that are no bans, down to the first permanent one.
func (b *bucket) Overrides() (list []*api.Override) {
	for _, stack := range overrides.Stacks(&b.Explanation) {
		list = append(list, overrides.Of(stack)...)
		if overrides.Permanent(stack) != nil {
			break
		}
	}
	return list
}

// Lasting returns the override that the key has when all temporary ones have ended, or nil.
func (b *bucket) Lasting() (o *api.Override) {
	for _, stack := range overrides.Stacks(&b.Explanation) {
		o = cmp.Or(o, overrides.Permanent(stack))
	}
	return o
}

// LastingPlan returns the plan of [bucket.Lasting], or "".
func (b *bucket) LastingPlan() string { return cmp.Or(b.Lasting(), new(api.Override)).Plan }

// isOwn reports whether o is for exactly this key or, on a customer's page, for exactly the tag. o may be nil.
func (b *bucket) isOwn(o *api.Override) bool {
	return o != nil && o.Key == b.Key && (b.Tag != "" || !overrides.IsShared(*o))
}

// ownStack returns the override of exactly this key, or nil.
func (b *bucket) ownStack() *api.Override {
	if !b.isOwn(b.Override) {
		return nil
	}
	return b.Override
}

// Removable returns the layer that removing the key's override ends, or nil.
func (b *bucket) Removable() *api.Override { return b.ownStack() }

// AfterRemoval returns the layer that applies once [bucket.Removable] has ended, or nil for the policy's limits.
func (b *bucket) AfterRemoval() *api.Override {
	if b.Override.Then == nil && len(b.Wider) > 0 {
		return &b.Wider[0]
	}
	return b.Override.Then
}

// HasOwnBan reports whether there is a ban of exactly this key.
func (b *bucket) HasOwnBan() bool { return b.isOwn(b.Ban) }

// Base returns the plan or trial that the key's limits start from, or nil.
func (b *bucket) Base() *api.Override {
	for _, l := range b.Explanation.Layers {
		if l.Override.Plan != "" && !l.Hidden {
			return &l.Override
		}
	}
	return nil
}
