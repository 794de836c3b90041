package policycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

type applyOptions struct {
	files        policyfiles.Input
	prune        pruneOptions
	edit         cli.EditOptions
	confirmation cli.Confirmation
}

func newApply(a *cli.App) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Create or replace policies from a file",
		Long: `Create or replace the policies in YAML or JSON files. Separate several policies with "---".
If any of them has errors, nothing changes. Otherwise, they are applied in order until one fails.
If someone else changes a policy while this command runs, it stops without overwriting their change.

If a policy has an overrides field, each entry sets one plan, contract or action, and the command
removes those that a file has set but no longer lists. It keeps all other layers. With --prune, it
deletes policies that aren't in the files, after asking for confirmation.

Unless you pass --force, nothing changes if an edit would probably do harm, for example by refilling
a monthly quota, voiding a ban or deleting plan assignments. --yes doesn't imply --force.

For a dry run, use 'rlstore policy diff'. On a terminal, this command asks for confirmation if the
file's revision is out of date, because it may undo someone else's edit.`,
		Example: `  rlstore policy apply -f api.yaml
  rlstore policy apply -R -f policies/ --prune --namespace shop
  echo '{name: api, limits: [{rate: 100, per: 1s}]}' | rlstore policy apply -f -`,
		SuggestFor:  []string{"add", "create", "edit", "put", "set", "update"},
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cobra.ArbitraryArgs,
		PreRunE: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(o.files.ParseArgs(cmd, args), o.prune.checkFlags(cmd))
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return runApply(cmd.Context(), a, &o) },
	}
	o.files.Register(cmd)
	o.prune.register(cmd, "also delete policies that aren't in the files")
	o.edit.Register(cmd)
	cli.RegisterForce(cmd, &o.edit.Force)
	o.confirmation.Register(cmd)
	return cmd
}

func runApply(ctx context.Context, a *cli.App, o *applyOptions) error {
	docs, err := o.files.Policies(a, errors.New("nothing was applied, because a file has errors"))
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
	if err := p.refusal(o.edit.Force); err != nil {
		return err
	}
	if err := confirmPlan(a, &o.confirmation, p); err != nil {
		return err
	}
	result, applyErr := carryOut(ctx, a, c, p, &o.edit) // what was applied before an error is still printed
	result.Skipped = o.files.Skipped
	printErr := a.Print(result, result.write)
	result.writeUnfinished(a.Stderr)
	return errors.Join(applyErr, printErr)
}

// Apply is 'policy apply --yes --force' for a development cluster, which must accept files that another cluster already
// has. It leaves standard output to its caller.
func Apply(ctx context.Context, a *cli.App, c *client.Client, docs []policydoc.Doc) error {
	p, err := newPlan(ctx, c, docs, &pruneOptions{})
	if err != nil {
		return err
	}
	printHazards(a.Stderr, p.hazards)
	if warning, _ := p.warn(a.Stderr); warning != "" {
		fmt.Fprintln(a.Stderr, warning)
	}
	result, err := carryOut(ctx, a, c, p, &cli.EditOptions{Force: true})
	_ = cli.WriteTable(a.Stderr, result.write) // like any other message
	return err
}

// carryOut applies a plan. Its result is valid after an error, too.
func carryOut(ctx context.Context, a *cli.App, c *client.Client, p *plan, edit *cli.EditOptions) (applyResult, error) {
	run := applier{client: c, edit: edit, zones: map[string][]api.ZoneShift{}, result: applyResult{
		Policies: []api.Policy{}, Overrides: map[string]*api.OverrideEditResult{}, Bans: map[string]banCounts{},
	}}
	err := run.apply(ctx, p)
	for _, d := range p.docs {
		if edited := run.result.Overrides[d.Policy.Name]; edited != nil && edited.Replaced != nil {
			others := slices.DeleteFunc(slices.Clone(edited.Replaced.Overrides), func(o api.Override) bool {
				return o.FromFile
			})
			warnAboutReplaced(a.Stderr, others, len(others))
		}
	}
	if len(run.result.Policies) > 0 {
		warnAboutEnforcement(ctx, a, c)
	}
	return run.result, err
}

// confirmPlan is like confirmEdits, but also asks before deleting policies.
func confirmPlan(a *cli.App, confirmation *cli.Confirmation, p *plan) error {
	question, mayUndo := p.warn(a.Stderr)
	warnings := p.losses()
	for i, d := range p.docs {
		noteRemovals(a.Stderr, d.Policy.Name, p.overrides[i])
	}
	if len(p.doomed) > 0 {
		question = strings.TrimSpace(question + "\n" + pruneWarning(p.doomed))
	}
	if question == "" && !(mayUndo && a.CanAsk()) {
		return confirmLosses(a, confirmation, warnings...)
	}
	printTexts(a.Stderr, warnings) // one question is enough
	return a.Confirm(confirmation, cmp.Or(question, "To see what would change, run 'rlstore policy diff'."))
}

// applyResult is the output of apply.
type applyResult struct {
	Policies  []api.Policy                       `json:"policies"`
	Overrides map[string]*api.OverrideEditResult `json:"overrides,omitempty"` // by policy, if any were changed
	Bans      map[string]banCounts               `json:"bans,omitempty"`      // the part of Overrides that is bans
	Deleted   []string                           `json:"deleted,omitempty"`
	Skipped   []policyfiles.Skip                 `json:"skipped,omitempty"`

	// If apply stopped, these describe the rest of its changes.
	Unknown    string   `json:"unknown,omitempty"`
	NotApplied []string `json:"not_applied,omitempty"`

	verbs []string // for each of Policies: created, changed or unchanged
}

type banCounts struct {
	Set    int `json:"set"`
	Lifted int `json:"lifted"`
}

// countBans adds the bans of an edit that has been applied.
func (r *applyResult) countBans(policy string, edit api.OverrideEdit) {
	_, set := splitBans(edit.Put)
	n := r.Bans[policy]
	n.Set += len(set)
	for _, id := range edit.Delete {
		if id.Action == api.ActionBan {
			n.Lifted++
		}
	}
	if n != (banCounts{}) {
		r.Bans[policy] = n
	}
}

func (r *applyResult) write(w io.Writer) {
	for i, p := range r.Policies {
		verb, summary := r.verbs[i], policySummary(&p)
		if o := r.Overrides[p.Name]; o != nil {
			summary += fmt.Sprintf("; overrides: %d created, %d changed, %d removed", o.Created, o.Updated, o.Deleted)
			if verb == "unchanged" {
				verb = "changed"
			}
		}
		if n, ok := r.Bans[p.Name]; ok {
			summary += fmt.Sprintf(" (including bans: %d set, %d lifted)", n.Set, n.Lifted)
		}
		cli.WriteRow(w, p.Name, verb, summary)
	}
	for _, name := range r.Deleted {
		cli.WriteRow(w, name, "deleted", "not in the files")
	}
}

func (r *applyResult) writeUnfinished(w io.Writer) {
	if r.Unknown != "" {
		fmt.Fprintln(w, "outcome unknown:", r.Unknown)
	}
	for _, change := range r.NotApplied {
		fmt.Fprintln(w, "not applied:", change)
	}
}
