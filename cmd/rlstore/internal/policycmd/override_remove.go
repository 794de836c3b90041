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
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

type overrideRemoveOptions struct {
	cli.EditOptions
	confirmation    cli.Confirmation
	network, action string
	tag             tagFlag
	files           []string

	// From the arguments.
	policy string
	id     api.OverrideID // with the network in its canonical form
}

func newOverrideRemove(a *cli.App) *cobra.Command {
	var o overrideRemoveOptions
	cmd := &cobra.Command{
		Use:   "rm POLICY [KEY]",
		Short: "Remove an override, or lift a ban",
		Long: `Remove the override for exactly this key, pattern or network. If the override is temporary, the key
reverts to the one beneath it, if any. Bans are not affected.

--action ban lifts the ban instead and changes nothing else. It succeeds even if there is no ban.
With -f, it lifts the ban on each network in a block list, while -f with --action deny removes the
deny overrides for those networks. The file can also be the JSON output of 'override list'.`,
		Aliases:    []string{"delete", "remove"},
		SuggestFor: []string{"lift", "unban", "unset", "rlstore unban"},
		Example: `  rlstore policy override rm api 'vip:*'
  rlstore policy override rm api --tag acme
  rlstore policy override rm api acme --action ban`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			o.policy = policyOfOverrides(a, o.policy)
			if o.files != nil {
				return o.liftList(ctx, a, c)
			}
			a.WarnIfSecret(ctx, c, o.policy, o.id.Key)
			if o.action == api.ActionBan {
				return o.liftBan(ctx, a, c)
			}
			return o.remove(ctx, a, c)
		}),
	}
	o.Register(cmd)
	o.confirmation.Register(cmd)
	o.tag.register(cmd)
	cmd.Flags().StringVar(&o.network, "network", "", "the override's `network`, instead of KEY")
	cmd.Flags().StringVar(&o.action, "action", "", "with the `action` ban, lift the ban and keep the override")
	cmd.Flags().StringArrayVarP(&o.files, "file", "f", nil,
		"with --action ban or deny: a `file` with networks; - is standard input; can be repeated")
	return a.AcceptSecret(cmd)
}

func (o *overrideRemoveOptions) parseArgs(cmd *cobra.Command, args []string) error {
	args, err := o.tag.expand(cmd, args)
	if err != nil {
		return err
	}
	o.policy, o.id.Action = args[0], o.action
	o.files = policyfiles.Distinct(o.files)
	shutsOut := o.action == api.ActionBan || o.action == api.ActionDeny
	switch {
	case o.files != nil && (len(args) > 1 || o.network != "" || !shutsOut):
		return cli.Usagef("-f needs --action ban or --action deny, and can't be combined with KEY or --network")
	case o.files != nil:
		return nil
	case o.action != "" && o.action != api.ActionBan:
		return cli.Usagef("invalid --action %q; use ban to lift a ban, or leave it out to remove any other override", o.action)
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

func (o *overrideRemoveOptions) remove(ctx context.Context, a *cli.App, c *client.Client) error {
	remove := c.DeleteOverride
	if o.network != "" {
		remove = c.DeleteNetworkOverride
	}
	if err := remove(ctx, o.policy, o.target(), o.Options()...); err != nil {
		return err
	}
	return a.Print(map[string]any{"policy": o.policy, "removed": o.target()}, func(w io.Writer) {
		fmt.Fprintf(w, "removed the override for %s in policy %s\n", o.id, o.policy)
		x, _ := c.Explain(ctx, o.policy, o.target(), 1) // the override is gone all the same
		if left := x.Override; left != nil && left.ID() == o.id {
			fmt.Fprintf(w, "It is back on %s. To remove that too, run this command again.\n", describe.Layer(left))
		}
		o.writeRemainingBans(w, x.Bans)
	})
}

func (o *overrideRemoveOptions) liftBan(ctx context.Context, a *cli.App, c *client.Client) error {
	lift := c.LiftBan
	if o.network != "" {
		lift = c.LiftNetworkBan
	} else if _, isPattern := api.CutPattern(o.id.Key); isPattern {
		lift = c.LiftPatternBan
	}
	before, explainErr := c.Explain(ctx, o.policy, o.target(), 1)
	i := slices.IndexFunc(before.Bans, func(ban api.Override) bool { return ban.ID() == o.id })
	hadNone := explainErr == nil && i < 0
	if err := lift(ctx, o.policy, o.target(), o.Options()...); err != nil {
		return err
	}
	if i >= 0 && before.Bans[i].FromFile {
		fmt.Fprintln(a.Stderr, "warning: this ban came from a policy file; remove it there, or the next 'rlstore policy apply' sets it again")
	}
	if hadNone && a.WantsJSON() {
		fmt.Fprintf(a.Stderr, "warning: there is no ban of %s in policy %s\n", o.id, o.policy)
	}
	return a.Print(map[string]any{"policy": o.policy, "lifted": o.target()}, func(w io.Writer) {
		if hadNone {
			fmt.Fprintf(w, "there is no ban of %s in policy %s\n", o.id, o.policy)
		} else {
			fmt.Fprintf(w, "lifted the ban of %s in policy %s\n", o.id, o.policy)
		}
		x, _ := c.Explain(ctx, o.policy, o.target(), 1) // the ban is gone all the same
		if x.Ban == nil && x.Override != nil {
			fmt.Fprintf(w, "The override for %s applies: %s\n", x.Override.ID(), describe.Override(x.Override))
		}
		o.writeRemainingBans(w, x.Bans)
	})
}

// liftList lifts the bans of a block list, or removes its denies.
func (o *overrideRemoveOptions) liftList(ctx context.Context, a *cli.App, c *client.Client) error {
	listed, total, err := readRemovals(a, o.files, o.action)
	if err != nil {
		return err
	}
	result := "lifted the bans"
	if o.action == api.ActionDeny {
		result = "removed the denies"
	}
	stored, err := readStored(ctx, c, o.policy, o.action, keepAll)
	if err != nil {
		return err
	}
	var ids []api.OverrideID
	var found []*api.Override
	index := byID(stored)
	for _, id := range listed {
		isFound := index[id] != nil && index[id].Action == o.action
		if isFound {
			found = append(found, index[id])
		}
		if isFound || o.action == api.ActionBan { // lifting a ban can hit nothing else
			ids = append(ids, id)
		}
	}
	if err := confirmLosses(a, &o.confirmation, strangersWarning(found)); err != nil {
		return err
	}
	done, lifted := 0, 0
	for _, edit := range policydoc.SplitEdit(nil, ids) {
		res, err := c.EditOverrides(ctx, o.policy, edit, o.Options()...)
		if err != nil {
			return cli.StoppedAtBatch(done, len(edit.Delete), len(ids), err)
		}
		done, lifted = done+len(edit.Delete), lifted+res.Deleted
	}
	if lifted == 0 {
		fmt.Fprintf(a.Stderr, "warning: nothing was changed, because no network of the list has a %s of its own\n",
			o.action)
	}
	total = max(lifted, total)
	noun := "networks"
	if slices.ContainsFunc(listed, func(id api.OverrideID) bool { return id.Key != "" }) {
		noun = "keys and networks"
	}
	return a.Print(map[string]any{"policy": o.policy, "deleted": lifted}, func(w io.Writer) {
		fmt.Fprintf(w, "%s of %d of %d %s in policy %s\n", result, lifted, total, noun, o.policy)
	})
}

func (o *overrideRemoveOptions) writeRemainingBans(w io.Writer, bans []api.Override) {
	for _, ban := range bans {
		fmt.Fprintf(w, "It stays banned. To lift the ban of %s, run: %s\n", ban.ID(), describe.LiftCommand(o.policy, &ban))
	}
}
