package overrides

import (
	"regexp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// sameEnd is how far apart two ends may be, because someone has copied a ttl from an error.
const sameEnd = time.Minute

// likeAnonymous matches *, prefixes such as "ip:", and keys or patterns with a part of an address.
var likeAnonymous = regexp.MustCompile(
	`^\*$|^(ip|anon|anonymous)[:_/-]|(^|[:/}])\d{1,3}\.[\d.]*(\*|$|/)|::/64$|^[23][\da-f]{3}:[\da-f]+:`)

// MayBeAnonymous reports whether p has other limits for anonymous callers, and an id looks like theirs.
func MayBeAnonymous(p *api.Policy, id api.OverrideID) bool {
	_, isAddress := policy.NetworkOfKey(id.Key + id.Network)
	return p.Anonymous != nil && (isAddress || likeAnonymous.MatchString(id.Key))
}

// PartOf returns p or its anonymous part, whichever limits an id that has no override. An override replaces the limits
// of both, so a wrong guess would change all numbers. In doubt, it returns the problem that rejects a merge.
func PartOf(p *api.Policy, merge *api.Override, hasSpent func(part *api.Policy, key string) bool) (*api.Policy, error) {
	anonymous, id := policy.AnonymousPart(p), merge.ID()
	if anonymous == nil || slices.Equal(anonymous.Limits, p.Limits) {
		return p, nil
	}
	fromOwn, err := Merge(p, nil, 0, merge)
	if fromAnonymous, _ := Merge(anonymous, nil, 0, merge); err == nil && slices.Equal(fromOwn, fromAnonymous) {
		return p, nil
	}
	usesOwn, usesAnonymous := hasSpent(p, id.Key+id.Network), hasSpent(anonymous, id.Key+id.Network)
	switch {
	case usesAnonymous && !usesOwn:
		return anonymous, nil
	case !usesAnonymous && (usesOwn || !MayBeAnonymous(p, id)):
		return p, nil
	}
	return nil, api.NewProblem(api.Conflict, "nothing was changed: %.140q may use the anonymous limits (%s) or the "+
		"others (%s); without merge, list all limits that it should have",
		id, describe.Limits(anonymous.Limits), describe.Limits(p.Limits))
}

// Merge returns the limits of the ordinary override that a merge stands for. current applies to its keys now, and day
// is their billing day. It returns a problem if that override would change more than the numbers that the merge names.
func Merge(p *api.Policy, current *api.Override, day int64, merge *api.Override) ([]api.Limit, error) {
	if current == nil {
		return policydoc.Merge(p, nil, merge.LimitFields)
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

// Obstacle is what a merge would change besides its numbers, so that it is rejected.
type Obstacle int

// The obstacles. Each names the override that applies now.
const (
	NoObstacle      Obstacle = iota
	PermanentAction          // an allow or a deny, under which no limits apply
	TemporaryAction          // likewise
	ShorterWider             // a temporary override of a pattern or network, which the merge would outlast
	TemporaryPlan            // a trial or a pending change; no write keeps it beneath limits
	TemporaryLimits          // which a permanent merge would make permanent
	PermanentLimits          // which wouldn't come back after a temporary merge
)

// ObstacleTo returns why a merge into the current override is rejected.
func ObstacleTo(current, merge *api.Override) Obstacle {
	isOwn, isTemporary := current.ID() == merge.ID(), IsTemporary(current)
	endsLater := !IsTemporary(merge) || Left(merge) > Left(current)+sameEnd
	switch {
	case current.Action != "" && !isTemporary:
		return PermanentAction
	case current.Action != "":
		return TemporaryAction
	case isTemporary && !isOwn && endsLater:
		return ShorterWider
	case isTemporary && isOwn && current.Plan != "":
		return TemporaryPlan
	case isTemporary && !IsTemporary(merge):
		return TemporaryLimits
	case !isTemporary && isOwn && len(Ended(current, merge)) > 0 && IsTemporary(merge):
		return PermanentLimits
	}
	return NoObstacle
}

// obstacle says what else a merge would change, and what to do instead, or returns "".
func obstacle(current, merge *api.Override) string {
	switch ObstacleTo(current, merge) {
	case PermanentAction:
		return "no limits apply under that; to limit these keys again, remove that override first"
	case TemporaryAction:
		return "no limits apply while that lasts; merge when it has ended"
	case ShorterWider:
		return "this merge would outlast that; give it a ttl of at most " + TTL(current)
	case TemporaryPlan:
		return "a merge would end that plan immediately; merge when it has ended, or give the key a larger plan with " +
			endOf(current) + ", which keeps the end time and the next plan. If there is none, add one to the policy"
	case TemporaryLimits:
		return "this merge would make that permanent; give it " + endOf(current)
	case PermanentLimits:
		return "only a plan comes back after a temporary override; " +
			"merge without a ttl, and merge these numbers back later"
	}
	return ""
}

// MayRefuseMerge reports whether a temporary or a permanent merge for a key would be rejected. current may be nil.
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
