package policycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

type overrideRemoveOptions struct {
	cli.EditOptions
	confirmation cli.Confirmation
	network      string
	files        []string

	policy string
	id     api.OverrideID // with the layer to remove, and the network in its canonical form
}

func newOverrideRemove(a *cli.App) *cobra.Command {
	var o overrideRemoveOptions
	cmd := &cobra.Command{
		Use:   "rm POLICY [KEY]",
		Short: "Remove a plan, a trial, a contract, boosts, an allow or a deny, or lift a ban",
		Long: `Remove a layer from exactly this key, pattern or network, and show what is left.

--kind trial, contract or boost, and --action allow, deny or ban, remove only that. --kind plan
cancels the subscription: it removes everything but bans. These succeed even if nothing is there.

Without --kind or --action, the command removes a temporary allow or deny on top, or else the only
layer. If there are several, it changes nothing and lists them. It never lifts a ban.

With -f, it removes that layer from each network in a block list, or from each entry in the JSON
output of 'override list'.`,
		Aliases:    []string{"delete", "remove"},
		SuggestFor: []string{"lift", "unban", "unset", "rlstore unban"},
		Example: `  rlstore policy override rm api 'vip:*'
  rlstore policy override rm api --tag acme --kind plan
  rlstore policy override rm api acme --action deny
  rlstore policy override rm api acme --action ban`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			o.policy = policyOfOverrides(a, o.policy)
			if o.files != nil {
				return o.removeList(ctx, a, c)
			}
			a.WarnIfSecret(ctx, c, o.policy, o.id.Key)
			return o.remove(ctx, a, c)
		}),
	}
	o.Register(cmd)
	o.confirmation.Register(cmd)
	cmd.Flags().StringVar(&o.network, "network", "", "the override's `network`, instead of KEY")
	cmd.Flags().StringVar(&o.id.Kind, "kind", "", "the `kind` to remove: trial, contract, boost, or plan for all")
	cmd.Flags().StringVar(&o.id.Action, "action", "", "the `action` to remove: allow, deny or ban")
	cmd.Flags().StringArrayVarP(&o.files, "file", "f", nil,
		"with --action or --kind: a `file` with networks; - is standard input; can be repeated")
	return cli.AcceptTag(a.AcceptSecret(cmd), "*")
}

func (o *overrideRemoveOptions) parseArgs(_ *cobra.Command, args []string) error {
	o.policy = args[0]
	o.files = policyfiles.Distinct(o.files)
	switch kind, action := o.id.Kind, o.id.Action; {
	case action != "" && !slices.Contains(policy.Actions, action):
		return cli.Usagef("invalid --action %q; use %s", action, describe.Or(policy.Actions))
	case kind != "" && !slices.Contains(overrides.RemovableKinds, kind):
		return cli.Usagef("invalid --kind %q; use %s, or --action", kind, describe.Or(overrides.RemovableKinds))
	case kind != "" && action != "":
		return cli.Usagef("--kind can't be combined with --action; remove one layer at a time")
	case o.files != nil && (len(args) > 1 || o.network != "" || !o.id.IsNamed()):
		return cli.Usagef("-f needs --action or --kind, and can't be combined with KEY or --network")
	case o.files != nil:
		return nil
	case len(args) < 2 && o.network == "":
		return cli.Usagef("missing KEY or --network")
	case len(args) > 1 && o.network != "":
		return cli.Usagef("an override has a KEY or a --network, not both; remove one")
	case len(args) > 1:
		o.id.Key = args[1]
		return nil
	}
	network, err := policy.ParseNetwork(o.network)
	o.id.Network = network.String()
	return cli.InvalidUsage(err)
}

// target returns the key or the network as the user wrote it.
func (o *overrideRemoveOptions) target() string { return cmp.Or(o.network, o.id.Key) }

// remove removes a layer of one target. The response doesn't say what was there, so it compares explanations.
func (o *overrideRemoveOptions) remove(ctx context.Context, a *cli.App, c *client.Client) error {
	remove, options := c.DeleteOverride, o.Options()
	if o.network != "" {
		remove = c.DeleteNetworkOverride
	}
	if o.id.Kind != "" {
		options = append(options, client.Kind(o.id.Kind))
	} else if o.id.Action != "" {
		options = append(options, client.Action(o.id.Action))
	}
	before, explainErr := c.Explain(ctx, o.policy, o.target(), 1) // the removal itself will say what is wrong
	if err := remove(ctx, o.policy, o.target(), options...); err != nil {
		return err
	}
	removed := o.removedFrom(o.stackIn(&before))
	noun := cmp.Or(o.id.Action, o.id.Kind, "override")
	if o.id.Kind == api.KindFile {
		noun = "file entry"
	} else if o.id.Kind == api.KindPlan && removed != nil && overrides.Find(removed, api.KindPlan) == nil {
		noun = "override"
	}
	subject := fmt.Sprintf("%s for %s in policy %s", noun, o.id, o.policy)
	verb := "removed"
	if o.id.Action == api.ActionBan {
		subject = fmt.Sprintf("ban of %s in policy %s", o.id, o.policy)
		verb = "lifted"
	}
	result := verb + " the " + subject
	switch {
	case removed != nil, !o.id.IsNamed(): // an unnamed removal fails if nothing is there
	case explainErr != nil:
		result += ", if there was one"
	default:
		result = "there is no " + subject
		if a.WantsJSON() {
			fmt.Fprintln(a.Stderr, "warning:", result)
		}
	}
	if layer := firstLayer(removed, isFromFile); layer != nil {
		fmt.Fprintf(a.Stderr, "warning: this %s came from a policy file; remove it there, "+
			"or the next 'rlstore policy apply' sets it again\n", cmp.Or(layer.Action, policy.KindOf(layer)))
	}
	return a.Print(map[string]any{"policy": o.policy, verb: o.target()}, func(w io.Writer) {
		fmt.Fprintln(w, result)
		if removed != nil && !overrides.IsBan(removed) { // the history doesn't keep it
			fmt.Fprintln(w, "  removed:", safetext.Line(describeLayers(removed)))
		}
		after, _ := c.Explain(ctx, o.policy, o.target(), 1) // the layer is gone all the same
		o.writeRest(w, &after)
	})
}

// stackIn returns the stack or the ban of the target in its explanation, or nil.
func (o *overrideRemoveOptions) stackIn(x *api.Explanation) *api.Override {
	if stack := overrides.Applying(x, o.id.Target()); stack != nil && stack.ID() == o.id.Target() {
		return stack
	}
	return nil
}

// removedFrom returns the layers that a successful removal has taken from a stack.
func (o *overrideRemoveOptions) removedFrom(stack *api.Override) *api.Override {
	return onlyLayers(stack, func(layer *api.Override) bool {
		if o.id.IsNamed() {
			return overrides.EndsWith(stack, layer, o.id)
		}
		return layer == stack || layer.Kind == api.KindBoost && stack.Kind == api.KindBoost // boosts count as one
	})
}

// writeRest shows what still applies to the target.
func (o *overrideRemoveOptions) writeRest(w io.Writer, x *api.Explanation) {
	switch stack := overrides.Current(x, o.id); {
	case stack == nil, o.id.Action == api.ActionBan && x.Ban != nil:
	case stack.ID() == o.id.Target():
		fmt.Fprintln(w, "  left:", safetext.Line(describeLayers(stack)))
	default:
		fmt.Fprintf(w, "The override for %s applies: %s\n", stack.ID(), describe.Override(stack))
	}
	for _, ban := range x.Bans {
		command := describe.LiftCommand(o.policy, &ban)
		fmt.Fprintf(w, "It stays banned. To lift the ban of %s, run: %s\n", ban.ID(), command)
	}
}

// removeList removes a layer from each target of some block lists or listings.
func (o *overrideRemoveOptions) removeList(ctx context.Context, a *cli.App, c *client.Client) error {
	ids, total, err := readRemovals(a, o.files, o.id)
	if err != nil {
		return err
	}
	if err := o.confirmStrangers(ctx, a, c, ids); err != nil {
		return err
	}
	done, removed := 0, 0
	for _, edit := range policydoc.SplitEdit(nil, ids) {
		res, err := c.EditOverrides(ctx, o.policy, edit, o.Options()...)
		if err != nil {
			return cli.StoppedAtBatch(done, len(edit.Delete), len(ids), err)
		}
		done, removed = done+len(edit.Delete), removed+res.Deleted
	}
	layer := cmp.Or(o.id.Action, o.id.Kind)
	if removed == 0 {
		article := "a"
		if layer == api.ActionAllow {
			article = "an"
		}
		fmt.Fprintf(a.Stderr, "warning: nothing was changed, because no network of the list has %s %s of its own\n",
			article, layer)
	}
	result := cmp.Or(listResults[layer], "removed the "+layer+"s")
	noun := "networks"
	if slices.ContainsFunc(ids, func(id api.OverrideID) bool { return id.Key != "" }) {
		noun = "keys and networks"
	}
	return a.Print(map[string]any{"policy": o.policy, "deleted": removed}, func(w io.Writer) {
		fmt.Fprintf(w, "%s of %d of %d %s in policy %s\n", result, removed, max(removed, total), noun, o.policy)
	})
}

var listResults = map[string]string{
	api.ActionBan:  "lifted the bans",
	api.ActionDeny: "removed the denies",
	api.KindPlan:   "removed all overrides",
	api.KindFile:   "removed the file entries",
}

// confirmStrangers asks before a list removes actions that someone else seems to have set.
func (o *overrideRemoveOptions) confirmStrangers(ctx context.Context, a *cli.App, c *client.Client,
	ids []api.OverrideID) error {
	if o.id.Action == "" {
		return nil
	}
	stored, err := readStored(ctx, c, o.policy, o.id.Action, keepAll)
	if err != nil {
		return err
	}
	var found []*api.Override
	index := byID(stored)
	for _, id := range ids {
		if layer := o.removedFrom(index[id.Target()]); layer != nil {
			found = append(found, layer)
		}
	}
	return confirmLosses(a, &o.confirmation, strangersWarning(found))
}
