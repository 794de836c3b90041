package policycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

type diffOptions struct {
	files policyfiles.Input
	prune pruneOptions
	force bool
}

func newDiff(a *cli.App) *cobra.Command {
	var o diffOptions
	cmd := &cobra.Command{
		Use:   "diff -f FILE",
		Short: "Show what 'policy apply' would change",
		Long: `Compare the policies and overrides in files with those in the cluster. This changes nothing.

Exit codes: 0 no differences, 1 there are differences, 2 a file has errors or apply would refuse it,
11 the cluster is unavailable. Other errors, such as a rejected token, also exit with 1,
but print nothing to standard output.`,
		SuggestFor: []string{"plan"},
		Example: `  rlstore policy diff -f api.yaml
  rlstore policy diff -R -f policies/ --prune --all`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cobra.ArbitraryArgs,
		PreRunE: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(o.files.ParseArgs(cmd, args), o.prune.checkFlags(cmd))
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return runDiff(cmd.Context(), a, &o) },
	}
	o.files.Register(cmd)
	o.prune.register(cmd, "also show policies that aren't in the files")
	cmd.Flags().BoolVar(&o.force, "force", false, "show what 'policy apply --force' would do")
	return cmd
}

// diffResult is the output of diff.
type diffResult struct {
	Policies []policyDiff       `json:"policies"`
	Skipped  []policyfiles.Skip `json:"skipped,omitempty"`

	// What the files don't have and apply leaves alone.
	StrayPolicies  []string            `json:"stray_policies,omitempty"`
	StrayOverrides map[string][]string `json:"stray_overrides,omitempty"` // by policy; only permanent ones
	StrayBans      map[string][]string `json:"stray_bans,omitempty"`      // by policy; only those that a file has set
}

// policyDiff is what would change in one policy.
type policyDiff struct {
	Policy  string        `json:"policy"`
	Created bool          `json:"created,omitempty"` // the policy is new
	Deleted bool          `json:"deleted,omitempty"` // by --prune
	Changes []fieldChange `json:"changes"`
	Drift   []string      `json:"drift,omitempty"` // see [plan.drift]
}

func runDiff(ctx context.Context, a *cli.App, o *diffOptions) error {
	docs, err := o.files.Policies(a, cli.Usagef("a file has errors"))
	if err = cmp.Or(err, o.prune.checkSkipped(o.files.Skipped)); err != nil {
		return err
	}
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	p, err := newPlan(ctx, c, docs, &o.prune)
	if err != nil {
		return err
	}
	refusal := p.refusal(o.force)
	if refusal != nil {
		refusal = cli.InvalidUsage(cli.WithSubject("apply would refuse this", refusal))
	}
	if refusal != nil && hasSecret(p.hazards) {
		return refusal
	}
	result := diffResult{Policies: p.diffs(), Skipped: o.files.Skipped}
	differs := slices.ContainsFunc(result.Policies, func(d policyDiff) bool { return len(d.Changes)+len(d.Drift) > 0 })
	// A directory, or "no changes", suggests that the files have everything. An edit of one file doesn't.
	if o.files.HasFolder || !differs {
		if err := result.findStrays(ctx, c, p, &o.prune); err != nil {
			return err
		}
	}
	if resetWarning, _ := p.warn(a.Stderr); resetWarning != "" {
		fmt.Fprintln(a.Stderr, resetWarning)
	}
	printTexts(a.Stderr, p.losses())
	err = a.Print(result, func(w io.Writer) {
		for _, d := range result.Policies {
			writeDiff(w, d)
		}
	})
	result.writeStrays(a.Stderr)
	p.warnAboutZones(a.Stderr)
	if refusal != nil {
		return refusal
	}
	if differs {
		err = cmp.Or(err, cli.ErrReported)
	}
	return err
}

// warnAboutZones names the policies with outdated time zone rules. They don't count as differences, because apply
// stores the node's rules, and this machine's may be older or newer.
func (p *plan) warnAboutZones(w io.Writer) {
	for i, d := range p.docs {
		if old := &p.before[i]; old.TimeZone == d.Policy.TimeZone && policydoc.HasOutdatedZone(old, time.Now()) {
			fmt.Fprintf(w, "warning: policy %s: the stored rules of time zone %s differ from this machine's, so "+
				"windows may start at the wrong time; apply stores the node's current rules\n", old.Name, old.TimeZone)
		}
	}
}

func (p *plan) diffs() (diffs []policyDiff) {
	for i, d := range p.docs {
		changes := changedFields(p.before[i], d.Policy)
		for _, c := range p.overrides[i] {
			changes = append(changes, changedOverrideFields(c)...)
		}
		diff := policyDiff{Policy: d.Policy.Name, Created: p.before[i].Revision == 0, Changes: changes}
		for _, id := range p.drift(i) {
			diff.Drift = append(diff.Drift, id.String())
		}
		diffs = append(diffs, diff)
	}
	for _, old := range p.doomed {
		diffs = append(diffs, policyDiff{Policy: old.Name, Deleted: true, Changes: changedFields(old, api.Policy{})})
	}
	return diffs
}

func writeDiff(w io.Writer, d policyDiff) {
	switch {
	case d.Created:
		fmt.Fprintf(w, "policy %s is new\n", d.Policy)
	case d.Deleted:
		fmt.Fprintf(w, "policy %s would be deleted\n", d.Policy)
	case len(d.Changes)+len(d.Drift) == 0:
		fmt.Fprintf(w, "policy %s: no changes\n", d.Policy)
		return
	default:
		fmt.Fprintf(w, "policy %s\n", d.Policy)
	}
	for _, c := range d.Changes {
		switch {
		case c.Old == nil:
			fmt.Fprintf(w, "+ %s: %v\n", c.Path, c.New)
		case c.New == nil:
			fmt.Fprintf(w, "- %s: %v\n", c.Path, c.Old)
		default:
			fmt.Fprintf(w, "~ %s: %v -> %v\n", c.Path, c.Old, c.New)
		}
	}
	for _, id := range d.Drift {
		fmt.Fprintf(w, "! overrides[%s]: not in the file, but apply keeps it\n", id)
	}
}

func (r *diffResult) findStrays(ctx context.Context, c *client.Client, p *plan, prune *pruneOptions) error {
	if !prune.enabled {
		list, err := c.Policies(ctx)
		if err != nil {
			return err
		}
		for _, stray := range notInFiles(list.Policies, p.docs) {
			r.StrayPolicies = append(r.StrayPolicies, stray.Name)
		}
	}
	r.StrayOverrides, r.StrayBans = map[string][]string{}, map[string][]string{}
	for i, d := range p.docs {
		if d.HasOverrides || p.before[i].Revision == 0 {
			continue
		}
		err := eachListable(ctx, c, d.Policy.Name, func(stray *api.Override) {
			if firstLayer(stray, isFromFile) == nil && firstLayer(stray, hasUnknownOwner) == nil {
				return
			}
			strays := r.StrayOverrides
			if overrides.IsBan(stray) {
				strays = r.StrayBans
			}
			strays[d.Policy.Name] = append(strays[d.Policy.Name], stray.ID().String())
		})
		if err != nil {
			return cli.WithSubject("policy "+d.Policy.Name, err)
		}
	}
	return nil
}

func (r *diffResult) writeStrays(w io.Writer) {
	note := func(policy string, keys []string, one, several string) {
		if len(keys) > 0 {
			fmt.Fprintf(w, "note: policy %s has %s that apply leaves alone, because the file has no list of "+
				"overrides: %s\n", policy, describe.Count(len(keys), one, several), describe.Some(keys))
		}
	}
	for _, d := range r.Policies {
		note(d.Policy, r.StrayOverrides[d.Policy], "override", "overrides")
		note(d.Policy, r.StrayBans[d.Policy], "ban", "bans")
	}
	if n := len(r.StrayPolicies); n > 0 {
		fmt.Fprintf(w, "note: the files lack %s that apply leaves alone without --prune: %s\n",
			describe.Count(n, "policy", "policies"), describe.Some(r.StrayPolicies))
	}
}
