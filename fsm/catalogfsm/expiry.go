package catalogfsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// expiresAt returns the cluster time at which ttl runs out. If ttl is 0, it returns 0, which means never.
func expiresAt(now uint64, ttl api.Duration) uint64 {
	if ttl == 0 {
		return 0
	}
	return now + min(uint64(ttl), math.MaxUint64-now)
}

// expiresIn returns the milliseconds until expires, rounded up, or 0 for never. It returns 1 if that time
// has passed.
func expiresIn(expires, now uint64) int64 {
	switch {
	case expires == 0:
		return 0
	case expires <= now:
		return 1
	}
	return int64((expires - now + 999_999) / 1_000_000)
}

// hasExpired reports whether a result of [expiresAt] has been reached.
func hasExpired(expires, now uint64) bool { return expires != 0 && expires <= now }

// earlier returns the earlier of two times, where 0 means never.
func earlier[T int64 | uint64](a, b T) T {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// expiryKey returns a text that sorts things by their expiry time.
func expiryKey(expires uint64, name string) string {
	return string(binary.BigEndian.AppendUint64(nil, expires)) + name
}

func (p *Policy) expiryKey() string { return expiryKey(p.nextExpiry(), p.Doc.Name) }

// NextExpiry returns the cluster time at which the first override, token or restore expires, or
// [math.MaxUint64] if none does.
func (v *View) NextExpiry() uint64 {
	next := v.pendingRestore.expires
	for _, p := range v.expiring.from("") {
		next = earlier(next, p.nextExpiry())
		break
	}
	for _, t := range v.tokens { // order-free: a minimum
		next = earlier(next, t.Expires)
	}
	return cmp.Or(next, math.MaxUint64)
}

// Expire removes all overrides, tokens and restores that have expired by the entry's timestamp, in a single
// revision.
type Expire struct {
	Clock Clock `json:"clock,omitzero"` // see [Command.WithClock]
}

func (cmd *Expire) apply(v *View, now uint64) *Result {
	isRetimed := v.followClock(cmd.Clock, now)
	if v.NextExpiry() > now {
		return &Result{Unchanged: !isRetimed}
	}
	isChanged, tokens := isRetimed, len(v.tokens)
	if hasExpired(v.pendingRestore.expires, now) {
		v.pendingRestore, isChanged = pendingRestore{}, true
	}
	v.tokens = maps.Clone(v.tokens)
	maps.DeleteFunc(v.tokens, func(_ [32]byte, t *Token) bool { return t.Expired(now) })
	hasEnded := func(layer *override) bool { return layer.hasEnded(cmd.Clock, now) }
	for _, old := range v.expiring.from("") {
		unexpired := func(o *override) *override { return o.after(old, hasEnded) }
		expired := old.expired(now)
		if len(expired) == 0 {
			break
		}
		if expired = slices.DeleteFunc(expired, func(o *override) bool { return unexpired(o) == o }); len(expired) == 0 {
			continue // their time of day has yet to come
		}
		isChanged = true
		rest := func(o *override) *override { return unexpired(o.withKinds(v.Format)) }
		entry := &api.PolicyRevision{
			Revision: v.Revision, Change: api.OverridesExpired, TimeNS: now, Expired: len(expired),
		}
		change := overrideChange{PolicyRevision: entry, IsBulk: formats.BulkChanges.In(v.Format)}
		v.storePolicy(old.Doc, old.shortened(v.Revision, expired, rest), old.history.withOverrideChange(change))
		v.noteOverrideEdits(old.Doc.Name, expired)
	}
	return &Result{Unchanged: !isChanged && len(v.tokens) == tokens}
}

// OverrideEndsBy reports whether one of a key's layers expires up to a cluster time. The name is as for
// [View.LimitSet].
func (v *View) OverrideEndsBy(name, key string, at uint64) bool {
	p := v.policyOrPart(name)
	if p == nil {
		return false
	}
	return hasExpired(p.read(key).expires, at)
}
