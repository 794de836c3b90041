package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// A merge never reaches the log. The node turns it into an ordinary override, on the condition that the policy and the
// key's override are still those that it has read. If they aren't, it starts again.

// maxMergeAttempts allows for about a second of conflicts, or of lag in this node's copy of the catalog.
const maxMergeAttempts = 12

// overrideOf returns the override that applies to the keys of o, or nil.
func (h *Handler) overrideOf(p *catalogfsm.Policy, o *api.Override) *api.Override {
	var x api.Explanation
	p.Explain(cmp.Or(o.Key, o.Network), h.Catalog.CatalogTime(), &x)
	return x.Override
}

// resolveMerge turns a put with a merge into an ordinary one. It leaves other puts alone.
func (l *policyLookup) resolveMerge(put *catalogfsm.PutOverride) (err error) {
	o := &put.Override
	if !o.Merge {
		return nil
	}
	if l.get() == nil {
		return cmp.Or[error](l.err, api.NewProblem(api.UnknownPolicy, "there is no policy %q", l.name))
	}
	p := l.view.Policy(l.name)
	read := p.Doc.Revision
	switch c := &put.Condition; {
	case c.IfRevision == nil:
		*c = catalogfsm.Condition{IfRevision: &read, IgnoreOthers: formats.ScopedConditions.In(l.view.Format)}
	case *c.IfRevision > read:
		return api.NewProblem(api.RevisionConflict,
			"the policy %s is at revision %d, not %d", l.name, read, *c.IfRevision)
	case c.OnlyTarget: // it would overlook a removal
		c.OnlyTarget, c.IgnoreOthers = false, true
	}
	current := l.h.overrideOf(p, o)
	if current != nil && current.Action != "" {
		return mergeConflict(current, "no limits apply while that lasts; merge when it has ended")
	}
	if current != nil && current.ExpiresInMS > 0 { // its months may start on the day of the plan beneath it
		current.Limits = p.WithBillingDay(o.ID(), current.Limits)
	}
	o.Limits, err = policydoc.Merge(&p.Doc, current, o.LimitFields)
	o.Merge, o.LimitFields = false, nil
	if err != nil || current == nil {
		return err
	}
	return l.checkMergeEndsNothing(current, *o)
}

// checkMergeEndsNothing returns a problem if storing o would change more for its keys than the numbers that it names.
// current applies to them now. The catalog keeps only a permanent plan beneath temporary limits.
func (l *policyLookup) checkMergeEndsNothing(current *api.Override, o api.Override) error {
	if err := l.resolveUntil(&o); err != nil { // for its TTL
		return err
	}
	left := (time.Duration(current.ExpiresInMS) * time.Millisecond).Round(time.Second)
	isTemporary, isOwn := current.ExpiresInMS > 0, current.ID() == o.ID()
	switch {
	case isTemporary && !isOwn && (o.TTL == 0 || time.Duration(o.TTL) > left+time.Minute):
		return mergeConflict(current, fmt.Sprintf("this merge would outlast that; give it a ttl of at most %s", left))
	case isTemporary && isOwn && current.Plan != "":
		same := api.Override{Key: o.Key, Network: o.Network, Limits: o.Limits, Reason: o.Reason, Until: current.Until}
		if same.Until == "" {
			same.TTL = api.Duration(left)
		}
		doc, _ := json.Marshal(same) // only strings and numbers
		return mergeConflict(current, fmt.Sprintf("a merge would end that. To replace it with the merged limits, which "+
			"end at the same time and keep what follows, run: printf %%s '%s' | rlstore policy override set %s -f -",
			strings.ReplaceAll(string(doc), "'", `'\''`), l.name))
	case isTemporary && o.TTL == 0:
		return mergeConflict(current, fmt.Sprintf("this merge would make that permanent; give it the ttl %s", left))
	case !isTemporary && isOwn && o.TTL != 0 && current.Plan == "":
		return mergeConflict(current,
			"only a plan comes back after a temporary override; merge without a ttl, and merge these numbers back later")
	}
	return nil
}

func mergeConflict(current *api.Override, advice string) error {
	has := describe.Layer(current)
	if current.Then != nil {
		has += ", then " + describe.Layer(current.Then)
	}
	return api.NewProblem(api.Conflict, "nothing was changed: %.140q has %s, and %s", current.ID(), has, advice)
}

// leftPlan returns the plan of a pattern or a network that the keys of a merge leave for good, as if it had been their
// own. The catalog doesn't report it, because it stays for the other keys.
func (h *Handler) leftPlan(before *catalogfsm.Policy, o *api.Override) []api.Override {
	shared := h.overrideOf(before, o)
	if o.IsTemporary() || shared == nil || shared.Plan == "" || shared.ID() == o.ID() {
		return nil
	}
	return []api.Override{{Key: o.Key, Network: o.Network, Plan: shared.Plan, StartsOn: shared.StartsOn}}
}
