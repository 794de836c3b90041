package policycmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/layers"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// confirmEdits calls warnAboutEdits, and asks for confirmation if an edit resets a policy's buckets or may undo another
// edit. In a script, an old revision is only a warning, because it is normal for a file that is applied repeatedly.
func confirmEdits(a *cli.App, confirmation *cli.Confirmation, before []api.Policy, after []policydoc.Doc) error {
	if resetWarning := warnAboutEdits(a.Stderr, before, after); resetWarning != "" {
		return a.Confirm(confirmation, resetWarning)
	}
	for i := range after {
		if mayUndoEdits(&before[i], &after[i]) && a.CanAsk() {
			return a.Confirm(confirmation, "To see what would change, run 'rlstore policy diff'.")
		}
	}
	return nil
}

// mayUndoEdits reports whether d would change a policy that has been edited since d was saved.
func mayUndoEdits(current *api.Policy, d *policydoc.Doc) bool {
	return isStale(current, d) && len(changedFields(*current, d.Policy)) > 0
}

// isStale reports whether a policy or its overrides have been edited since d was saved.
func isStale(current *api.Policy, d *policydoc.Doc) bool {
	return d.Revision != 0 && current.Revision != 0 && d.Revision != current.Revision
}

// warnAboutUndoneOverrides warns that a stale file changes overrides. It prints all that are removed or replaced,
// because the history doesn't keep them.
func warnAboutUndoneOverrides(w io.Writer, current *api.Policy, d *policydoc.Doc, changes []overrideChange) {
	fmt.Fprintf(w, "warning: policy %s: the file is from revision %d, but the cluster has revision %d, "+
		"so this may undo newer edits to overrides, which 'rlstore policy revert' doesn't restore\n",
		current.Name, d.Revision, current.Revision)
	var lost []byte
	for _, c := range changes {
		if o := layers.Permanent(c.old); o != nil {
			line, _ := json.Marshal(asInFile(o)) // only strings and numbers
			lost = fmt.Appendf(lost, "  %s\n", line)
		}
	}
	if lost != nil {
		fmt.Fprintf(w, "To get back the overrides that this removes or replaces, "+
			"pass these lines to 'rlstore policy override set %s -f -':\n%s", current.Name, lost)
	}
}

// warnAboutEdits warns about the side effects of replacing each before[i] with after[i]. If an edit resets a policy's
// buckets, it returns that warning instead of printing it, so that the caller can ask for confirmation.
func warnAboutEdits(w io.Writer, before []api.Policy, after []policydoc.Doc) (resetWarning string) {
	var resets []string
	for i, d := range after {
		old := &before[i]
		if old.Revision == 0 { // the policy is new
			continue
		}
		if mayUndoEdits(old, &d) {
			what := "them"
			if d.HasOverrides {
				what = "all but the overrides"
			}
			fmt.Fprintf(w, "warning: policy %s: the file is from revision %d, but the cluster has revision %d, "+
				"so this may undo newer edits; to get %s back, run 'rlstore policy revert %[1]s %[3]d'\n",
				old.Name, d.Revision, old.Revision, what)
		}
		if policy.HasCredits(old) && (old.Pool == nil) != (d.Policy.Pool == nil) {
			fmt.Fprintf(w, "warning: policy %s has credits, so the cluster will refuse to add or remove its pool\n", old.Name)
			continue
		}
		warnAboutLostCredits(w, old, &d.Policy)
		warnAboutPinnedBursts(w, old, &d.Policy)
		// Compare the policies, and then their anonymous parts.
		for a, b := old, &d.Policy; a != nil && b != nil; a, b = policy.AnonymousPart(a), policy.AnonymousPart(b) {
			warnAboutRenamedLimits(w, "policy "+a.Name, a.Limits, b.Limits)
			warnAboutRenamedLimits(w, "policy "+a.Name, a.Pool, b.Pool)
			if (a.Pool == nil) != (b.Pool == nil) {
				warnAboutNewBuckets(w, b)
				resets = append(resets, a.Name)
			}
		}
	}
	if len(resets) == 0 {
		return ""
	}
	return "This adds or removes a pool, so all buckets in these policies will start full again: " +
		strings.Join(resets, ", ")
}

// warnAboutSettings warns about settings of a policy that are valid, but may not do what its author expects.
func warnAboutSettings(w io.Writer, p *api.Policy) {
	if p.Enforcement == api.EnforcementShadow && p.OnUnavailable == api.FailClosed && !policy.HasPermits(p) {
		fmt.Fprintf(w, "note: policy %s: with enforcement: shadow, its takes still fail in an outage; "+
			"to let them pass, add on_unavailable: open\n", p.Name)
	}
	if !policy.CountsNetworks(p.Check) {
		return
	}
	sources := p.Check.Key
	if slices.Contains(sources[:slices.Index(sources, api.KeyNetwork)], api.KeyAddress) {
		fmt.Fprintf(w, "warning: policy %s: no network is limited, because a check uses only the first source that a "+
			"request has, and address comes before network; to limit both, use two policies\n", p.Name)
	} else if sources[len(sources)-1] == api.KeyNetwork {
		fmt.Fprintf(w, "warning: policy %s: edges before 0.11.0 skip the source network, and answer 403 if no other "+
			"is left; add address after it in check.key\n", p.Name)
	}
}

// warnAboutPinnedBursts warns if a burst stops following the rates of plans. It follows them only while it equals the
// policy's rate, and 'policy get' prints it even if nobody has set it.
func warnAboutPinnedBursts(w io.Writer, old, new *api.Policy) {
	for i, l := range new.Limits {
		followed := func(o api.Limit) bool { return o.Name == l.Name && o.Burst == o.Rate }
		if l.Burst == 0 || l.Burst == l.Rate {
			continue
		}
		for _, plan := range policy.PlanNames(new) {
			inherits := func(o api.Limit) bool { return o.Name == l.Name && o.Rate != 0 && o.Burst == 0 }
			rate := policy.PlanLimits(new, plan)[i].Rate
			isNews := slices.ContainsFunc(old.Limits, followed) || old.Plans[plan] == nil && l.Burst < l.Rate
			if isNews && rate != l.Burst && slices.ContainsFunc(new.Plans[plan], inherits) {
				fmt.Fprintf(w, "warning: policy %s: plan %s gets a burst of %d instead of %d, because the burst of "+
					"limit %q differs from its rate; drop burst, make it %d, or give the plan its own\n",
					new.Name, plan, l.Burst, rate, l.Name, l.Rate)
			}
		}
	}
}

// missedByEdit returns a line that warns of the bans and overrides that a new check.key no longer reaches, or "".
func missedByEdit(ctx context.Context, c *client.Client, old, new *api.Policy) (string, error) {
	if new.Check == nil || reflect.DeepEqual(old.Check, new.Check) {
		return "", nil
	}
	stored, err := overridesAndBans(ctx, c, old.Name)
	var names []string
	var why string
	for _, o := range stored {
		missed := layers.MissedRequests(new.Check, &o)
		if missed != "" && missed != layers.MissedRequests(old.Check, &o) {
			names = append(names, subjectOf(o.ID()))
			why = missed
		}
	}
	if names == nil {
		return "", err
	}
	return fmt.Sprintf("warning: policy %s: the new check.key misses %s: %s\n", old.Name, someNames(names), why), nil
}

// warnAboutNewBuckets says what else follows if p has just gained or lost its pool.
func warnAboutNewBuckets(w io.Writer, p *api.Policy) {
	if p.Pool != nil {
		fmt.Fprintf(w, "warning: policy %s: with a pool, takes that use also will fail, "+
			"and so will most atomic batches with other policies\n", p.Name)
	} else {
		fmt.Fprintf(w, "warning: policy %s: a key that still has a bucket from before the pool gets that one back, "+
			"instead of a full one\n", p.Name)
	}
	if slices.ContainsFunc(p.Limits, func(l api.Limit) bool { return l.Keep > 0 }) {
		fmt.Fprintf(w, "warning: policy %s: keys can use the allowance of their current window again, "+
			"and it is listed as included; to avoid that, make this edit when a window begins\n", p.Name)
	}
}

// warnAboutLostCredits warns if an edit turns credits off. Their owners have paid for them.
func warnAboutLostCredits(w io.Writer, old, new *api.Policy) {
	if policy.HasCredits(old) && !policy.HasCredits(new) {
		fmt.Fprintf(w, "warning: policy %s: this turns credits off, so no key can spend its balance until a limit has "+
			"credits: true again; 'rlstore credit list %[1]s' shows the balances\n", old.Name)
	}
}

// warnAboutRenamedLimits warns if an edit drops one name and adds another. Such a rename refills every bucket. It
// can happen by accident when a second limit is added next to an unnamed one.
func warnAboutRenamedLimits(w io.Writer, subject string, old, new []api.Limit) {
	if dropped, added := missingLimits(old, new), missingLimits(new, old); len(dropped) > 0 && len(added) > 0 {
		fmt.Fprintf(w, "warning: %s: limit %q starts full, because counts are tied to a limit's name; "+
			"to keep the counts, name it %q\n", subject, added[0], dropped[0])
	}
}

// missingLimits returns the names that are in a but not in b.
func missingLimits(a, b []api.Limit) (names []string) {
	for _, l := range a {
		if !slices.ContainsFunc(b, func(other api.Limit) bool { return other.Name == l.Name }) {
			names = append(names, l.Name)
		}
	}
	return names
}
