package layers

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// sameEnd is how far apart two ends may be, because someone has copied a ttl from an error.
const sameEnd = time.Minute

var addressPattern = regexp.MustCompile(`^(\d{1,3}\.[\d.]*|[0-9a-f]{4}:[0-9a-f]{1,4}:[0-9a-f:]*)\*$`)

// PartOf returns the part of p whose limits a merge starts from, if no override applies. Addresses are anonymous.
func PartOf(p *api.Policy, id api.OverrideID) *api.Policy {
	_, isAddress := policy.NetworkOfKey(id.Key + id.Network)
	if isAddress || addressPattern.MatchString(id.Key) {
		return cmp.Or(policy.AnonymousPart(p), p)
	}
	return p
}

// CheckPart refuses a merge for keys that use the other part of p than [PartOf] says. An override applies to both.
func CheckPart(p *api.Policy, current *api.Override, id api.OverrideID, hasSpent func(*api.Policy, string) bool) error {
	other := policy.AnonymousPart(p)
	if other == nil || current != nil || slices.Equal(other.Limits, p.Limits) {
		return nil
	}
	start := PartOf(p, id)
	if start != p {
		other = p
	}
	if id.Key != "*" && !hasSpent(other, id.Key+id.Network) {
		return nil
	}
	return api.NewProblem(api.Conflict, "nothing was changed: %.140q uses the limits of %s, and a merge would give it "+
		"those of %s; without merge, list all limits that it should have", id, other.Name, start.Name)
}

// Merge returns the limits of the ordinary override that a merge stands for. current applies to its keys now, and day
// is their billing day. It returns a problem if that override would change more than the numbers that the merge names.
func Merge(p *api.Policy, current *api.Override, day int64, merge *api.Override) ([]api.Limit, error) {
	if current == nil {
		return policydoc.Merge(PartOf(p, merge.ID()), nil, merge.LimitFields)
	}
	if advice := obstacle(current, merge); advice != "" {
		has := describe.Layer(current)
		if current.Then != nil {
			has += ", then " + describe.Layer(current.Then)
		}
		return nil, api.NewProblem(api.Conflict, "nothing was changed: %.140q has %s, and %s", current.ID(), has, advice)
	}
	base := api.Override{Plan: current.Plan, Limits: writtenLimits(p, current, day)}
	return policydoc.Merge(p, &base, merge.LimitFields)
}

// obstacle says what else a merge would change, and what to do instead, or returns "".
func obstacle(current, merge *api.Override) string {
	isOwn, isTemporary := current.ID() == merge.ID(), IsTemporary(current)
	endsLater := !IsTemporary(merge) || Left(merge) > Left(current)+sameEnd
	switch {
	case current.Action != "":
		return "no limits apply while that lasts; merge when it has ended"
	case isTemporary && !isOwn && endsLater:
		return "this merge would outlast that; give it a ttl of at most " + TTL(current)
	case isTemporary && isOwn && current.Plan != "": // no write keeps a temporary plan beneath limits
		return "a merge would end that plan at once; merge when it has ended, " +
			"or give the key a larger plan with " + endOf(current) + ", which keeps what follows"
	case isTemporary && !IsTemporary(merge):
		return "this merge would make that permanent; give it " + endOf(current)
	case !isTemporary && isOwn && len(Ended(current, merge)) > 0 && IsTemporary(merge):
		return "only a plan comes back after a temporary override; " +
			"merge without a ttl, and merge these numbers back later"
	}
	return ""
}

// MayRefuseMerge reports whether a temporary or a permanent merge for a key would be refused. current may be nil.
func MayRefuseMerge(current *api.Override, key string) bool {
	permanent, temporary := api.Override{Key: key}, api.Override{Key: key, TTL: 1}
	return current != nil && (obstacle(current, &permanent) != "" || obstacle(current, &temporary) != "")
}

// TTL returns the ttl with which a write ends together with a temporary layer.
func TTL(o *api.Override) string { return max(time.Second, Left(o).Round(time.Second)).String() }

func endOf(o *api.Override) string {
	if o.Until != "" {
		return "the until " + o.Until
	}
	return "the ttl " + TTL(o)
}

// MovesEnd reports whether a write is a merge that gives a new end to numbers of its stack that it doesn't name.
func MovesEnd(p *api.Policy, stack, write *api.Override) bool {
	if !write.Merge || stack == nil || !IsTemporary(stack) {
		return false
	}
	endsAlike := write.Until != "" && write.Until == stack.Until || (Left(write)-Left(stack)).Abs() <= sameEnd
	merged, err := Merge(p, stack, 0, write)
	alone, _ := Merge(p, stack.Then, 0, write)
	return err == nil && !endsAlike && !slices.Equal(merged, alone)
}
