package bucketcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// NewExplain returns the explain command.
func NewExplain(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:   "explain POLICY KEY [COST]",
		Short: "Show why a take would be allowed or denied, without taking tokens",
		Example: `  rlstore explain demo user:42
  rlstore explain demo user:42 15

  # Prompt for an API key and look up its hash
  rlstore explain api - --secret`,
		Annotations: cli.NeedsRole(api.RoleTakeOrRead),
		Args:        cli.ArgsBetween(2, 3),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			o.chooseKey(ctx, a, c)
			x, err := c.Explain(ctx, o.policy, o.key, o.cost, o.options()...)
			if err != nil {
				return err
			}
			o.warnIfNotAnonymous(a, x.Policy)
			o.mentionAnonymousBucket(ctx, a, c)
			if hashed := a.WarnIfSecret(ctx, c, o.policy, o.key); hashed != nil {
				fmt.Fprintf(a.Stderr, "note: for the hash, %s\n", reasonText(hashed))
			} else if isNew(&x) && !o.anonymous {
				defer a.MentionSecret()
			}
			return a.Print(x, func(w io.Writer) { writeExplanation(w, &x) })
		}),
	}
	o.registerAnonymous(cmd)
	o.registerPriority(cmd)
	return a.AcceptAddress(cmd)
}

func writeExplanation(w io.Writer, x *api.Explanation) {
	limits, block := cutBlock(x.Limits)
	why, next := reasonText(x), "now"
	const noRecord = "there is no record of this key; it was never used, or its limits have refilled since"
	if isNew(x) && x.Passes {
		why = noRecord
	}
	switch {
	case x.Enforcement == api.EnforcementOff:
		fmt.Fprintln(w, "allowed: enforcement is off")
	case x.Passes:
		fmt.Fprintf(w, "allowed: %s\n", why)
	case x.Enforcement == api.EnforcementShadow:
		fmt.Fprintf(w, "allowed: enforcement is shadow; otherwise it would be denied, because %s\n", why)
	case x.Ban != nil: // a deny or the limits may deny it for longer
		fmt.Fprintf(w, "denied: %s\n", why)
		next = endOfBans(x.Bans)
	case block.Name == api.DenyLimit:
		fmt.Fprintf(w, "denied: %s\n", why)
		next = endOfDeny(overrides.Decider(overrides.Stacks(x)))
	case block.Name == api.BlockLimit:
		fmt.Fprintf(w, "denied: %s\n", why)
		remedy := "'rlstore unblock'"
		denies := func(l api.LimitState) bool {
			return l.Remaining < x.Cost && !l.Shadow && !slices.Contains(x.Overage, l.Name)
		}
		if slices.ContainsFunc(limits, denies) {
			remedy = refillAdvice(x)
		}
		next = fmt.Sprintf("in %s, or after %s", describe.DurationMS(x.RetryAfterMS), remedy)
		if closedLimit(x) != "" {
			next = fmt.Sprintf("after the block, and only %s, because %s", closedRemedy(x), closedText(x))
		}
	case block.Name == api.PauseLimit && closedLimit(x) == "":
		fmt.Fprintf(w, "denied: %s\n", why)
		next = fmt.Sprintf("in %s; 'rlstore unblock' ends the pause", describe.DurationMS(x.RetryAfterMS))
	case closedLimit(x) != "":
		fmt.Fprintf(w, "denied: %s\n", closedText(x))
		next = closedRemedy(x) + "; that limit doesn't deny takes that cost nothing of it"
	default:
		fmt.Fprintf(w, "denied: %s\n", why)
		next = fmt.Sprintf("in %s, unless others take tokens first", describe.DurationMS(x.RetryAfterMS))
		if x.Credits != nil && x.Cost > x.Limit+*x.Credits { // no window's allowance would be enough
			next = "after 'rlstore credit add', or with a larger plan"
		}
	}
	cli.WriteRow(w, "next success", next)
	if isNew(x) && !x.Passes {
		cli.WriteRow(w, "key", noRecord)
	}
	if x.Source == api.SourceOverflow {
		cli.WriteRow(w, "overflow", sourceNotes[x.Source])
	}
	cli.WriteRow(w, "policy", fmt.Sprintf("%s, revision %d", x.Policy, x.PolicyRevision))
	writeOverrideRows(w, x)
	enforcement := x.Enforcement
	switch x.Enforcement {
	case x.PolicyEnforcement:
	case x.ClusterEnforcement:
		enforcement += " (for the whole cluster)"
	default:
		enforcement += " (all limits are on trial)"
	}
	cli.WriteRow(w, "enforcement", enforcement)
	for _, l := range limits {
		cli.WriteRow(w, "limit "+l.Name, levelText(l))
		if slices.Contains(x.Overage, l.Name) {
			cli.WriteRow(w, "", "overage: this limit denies nothing, and lists what it doesn't cover in 'rlstore usage list --wide'")
		} else if tokens := x.Headroom[l.Name]; tokens > 0 {
			cli.WriteRow(w, "", "headroom: only requests with priority get the last "+describe.Amounts(l.Unit, tokens))
		}
		if text := earlierUseText(x, l); text != "" {
			cli.WriteRow(w, "", "the limit "+text)
		}
	}
	if x.Credits != nil {
		cli.WriteRow(w, "credits", fmt.Sprintf("%s, included in what is left; see 'rlstore credit list'", creditsText(x, *x.Credits)))
	}
	if x.Debt > 0 {
		cli.WriteRow(w, "debt", fmt.Sprintf("%s; the next credits or allowance pay it first", creditsText(x, x.Debt)))
	}
	leader := "no leader"
	if x.Leader != nil {
		leader = "leader " + *x.Leader
	}
	cli.WriteRow(w, "shard", fmt.Sprintf("%d, %s, slot %d", x.Shard, leader, x.Slot))
	cli.WriteRow(w, "as of", fmt.Sprintf("log entry %d", x.Commit.Index))
}

// isNew reports whether the cluster would have a record of the key if it were in use, and has none. An override for
// some keys shows that this one has the form that the application uses.
func isNew(x *api.Explanation) bool {
	isCounted := x.Source == api.SourceStore && x.Enforcement != api.EnforcementOff
	return isCounted && !cli.HasRecord(x) && (x.Override == nil || x.Override.Key == "*")
}

// closedLimit returns the name of a limit that leaves the key no tokens, however long it waits, or "".
func closedLimit(x *api.Explanation) string {
	limits, _ := cutBlock(x.Limits)
	for _, l := range limits {
		denies := !l.Shadow && !slices.Contains(x.Overage, l.Name)
		if denies && l.Limit == 0 && l.Remaining == 0 && l.Name != x.CreditLimit {
			return l.Name
		}
	}
	return ""
}

// closedBy returns the kind of the layer that gives [closedLimit] its rate. A trial counts as a plan.
func closedBy(x *api.Explanation) string {
	name := closedLimit(x)
	closes := func(change api.Limit) bool { return change.Name == name && change.States("rate") }
	for _, layer := range x.Layers {
		if !layer.Hidden && slices.ContainsFunc(layer.Override.Limits, closes) {
			return layer.Override.Kind
		}
	}
	return api.KindPlan
}

func closedText(x *api.Explanation) string {
	return fmt.Sprintf("the key's %s gives limit %s the rate 0", closedBy(x), closedLimit(x))
}

func closedRemedy(x *api.Explanation) string {
	if kind := closedBy(x); kind != api.KindPlan {
		return "without that " + kind
	}
	return "with another plan"
}

// endOfDeny says when the denies on top of a stack end.
func endOfDeny(stack *api.Override) string {
	var last int64
	for layer := stack; layer != nil && layer.Action == api.ActionDeny; layer = layer.Then {
		if layer.ExpiresInMS == 0 {
			return "when the override is deleted"
		}
		last = max(last, layer.ExpiresInMS)
	}
	return fmt.Sprintf("in %s, when the override expires", describe.DurationMS(last))
}

// creditsText describes some tokens of the limit with credits.
func creditsText(x *api.Explanation, tokens int64) string {
	unit := x.Unit
	if i := slices.IndexFunc(x.Limits, func(l api.LimitState) bool { return l.Name == x.CreditLimit }); i >= 0 {
		unit = x.Limits[i].Unit
	}
	return describe.Amounts(unit, tokens)
}

// earlierUseText says why a limit lacks more than the key has used, or returns "". That happens only with keep, where Used
// is the record of usage.
func earlierUseText(x *api.Explanation, l api.LimitState) string {
	if l.Used == nil || x.Source == api.SourceOverride { // under an action, x lacks the headroom
		return ""
	}
	earlier := describe.Refill(x, l) - *l.Used
	if earlier <= 0 {
		return ""
	}
	return fmt.Sprintf("also counts %s: used before the key's billing window began, or leased", describe.Amounts(l.Unit, earlier))
}

// endOfBans says when the last of a key's bans ends.
func endOfBans(bans []api.Override) string {
	var last int64
	for _, ban := range bans {
		if ban.ExpiresInMS == 0 && len(bans) > 1 {
			return fmt.Sprintf("not before all %d bans have ended; that of %s lasts until it is lifted", len(bans), ban.ID())
		}
		last = max(last, ban.ExpiresInMS)
	}
	switch {
	case last == 0:
		return "not before the ban is lifted"
	case len(bans) == 1:
		return "not before the ban is lifted, or expires in " + describe.DurationMS(last)
	}
	return fmt.Sprintf("not before all %d bans are lifted, or the last one expires in %s", len(bans), describe.DurationMS(last))
}

// writeOverrideRows shows a key's bans, and each layer beneath them with its contribution.
func writeOverrideRows(w io.Writer, x *api.Explanation) {
	for _, ban := range x.Bans {
		text := cmp.Or(ban.Network, ban.Key)
		if ban.FromFile {
			text += ", from a policy file"
		}
		if ban.Author != "" {
			text += ", by " + ban.Author
		}
		if ban.Reason != "" {
			text += ": " + ban.Reason
		}
		cli.WriteRow(w, "ban", text)
		if ban.Then != nil {
			cli.WriteRow(w, "", "beneath it is another "+describe.Layer(ban.Then))
		}
		cli.WriteRow(w, "", "to lift it, run: "+describe.LiftCommand(x.Policy, &ban))
	}
	if o := x.Override; o == nil {
		cli.WriteRow(w, "override", "none")
	} else if x.Layers == nil { // the node hasn't been upgraded yet
		cli.WriteRow(w, "override", cmp.Or(o.Network, o.Key)+": "+describe.Override(o))
	}
	var above api.Override
	for _, layer := range x.Layers {
		o := &layer.Override
		cli.WriteRow(w, "override", cmp.Or(o.Network, o.Key)+": "+describe.Layer(o))
		switch gives := describe.Limits(layer.Limits); {
		case o.Kind == api.KindPlan && above.Kind == api.KindPlan && o.ID() == above.ID():
			cli.WriteRow(w, "", "  begins when plan "+above.Plan+" ends")
		case layer.Hidden:
			cli.WriteRow(w, "", "  has no effect now")
		case o.Action != "", o.Limits != nil && gives == describe.Limits(o.Limits):
		case gives == "":
			cli.WriteRow(w, "", "  changes no limit now")
		default:
			cli.WriteRow(w, "", "  gives "+gives)
		}
		above = *o
	}
}

// overrideAdvice says why an override or a ban denies a key, and how to end that.
func overrideAdvice(x *api.Explanation) string {
	if x.Ban != nil {
		return reasonText(x) + ". " + liftAdvice(x)
	}
	return reasonText(x) + ". To change that, use 'rlstore policy override rm' with --action deny"
}

// liftAdvice says how to lift all bans of a key.
func liftAdvice(x *api.Explanation) string {
	var commands []string
	for _, ban := range x.Bans {
		commands = append(commands, describe.LiftCommand(x.Policy, &ban))
	}
	return "To lift the " + describe.Plural(len(commands), "ban", "bans") + ", run: " + strings.Join(commands, "; ")
}

// reasonText says what decides a take, if the policy is enforced.
func reasonText(x *api.Explanation) string {
	override := "an override"
	if o := overrides.Decider(overrides.Stacks(x)); o != nil {
		override = "the override for " + safetext.Line(cmp.Or(o.Network, o.Key))
	}
	switch {
	case x.Ban != nil && !x.Passes:
		return "the key is banned"
	case x.Source == api.SourceOverride && x.Passes:
		return override + " exempts this key, so nothing is charged"
	case x.Source == api.SourceOverride:
		return override + " denies all takes of this key"
	case x.BlockedForMS > 0:
		return "the key is blocked for another " + describe.DurationMS(x.BlockedForMS) + " after a denial"
	case x.PausedForMS > 0:
		return "the key is paused for another " + describe.DurationMS(x.PausedForMS)
	}
	left := describe.Amounts(x.Unit, x.Remaining, x.Limit)
	if x.Limit == 0 || x.Remaining > x.Limit { // with credits
		left = describe.Amounts(x.Unit, x.Remaining)
	}
	text := fmt.Sprintf("limit %s has %s left, and the take costs %s", x.Binding, left, describe.Amounts(x.Unit, x.Cost))
	if x.Debt > 0 {
		text += "; the key owes " + creditsText(x, x.Debt)
	}
	for _, l := range x.Limits {
		if x.Passes && l.Remaining < x.Cost && slices.Contains(x.Overage, l.Name) {
			text += "; what limit " + l.Name + " doesn't cover is overage"
		}
		if x.Passes && l.Shadow && l.Remaining < x.Cost {
			text += "; limit " + l.Name + " would deny it, but is on trial"
		}
	}
	return text
}
