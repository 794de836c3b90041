package policycmd

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

type applyOptions struct {
	files        policyFiles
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

For a dry run, use 'rlstore policy diff'. Both commands warn you if:

  - You rename a limit. A renamed limit starts full.
  - The file's revision is out of date, so it may undo someone else's edit. On a terminal,
    this command then asks for confirmation.
  - You add or remove a pool. All of the policy's buckets then start full, so this command
    asks for confirmation.`,
		Example: `  rlstore policy apply -f api.yaml
  rlstore policy apply -f policies/
  echo '{name: api, limits: [{rate: 100, per: 1s}]}' | rlstore policy apply -f -`,
		SuggestFor:  []string{"add", "create", "edit", "put", "set", "update"},
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cobra.ArbitraryArgs,
		PreRunE:     o.files.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runApply(cmd, a, &o) },
	}
	o.files.register(cmd)
	o.edit.Register(cmd)
	o.confirmation.Register(cmd)
	return cmd
}

func runApply(cmd *cobra.Command, a *cli.App, o *applyOptions) error {
	docs, ok := parseFiles(a, o.files.paths)
	if !ok {
		return errors.New("nothing was applied, because a file has errors")
	}
	c, err := a.Connect(cmd.Context())
	if err != nil {
		return err
	}
	before := make([]api.Policy, len(docs))
	for i, d := range docs {
		before[i], err = c.Policy(cmd.Context(), d.Policy.Name)
		if err != nil && !errors.Is(err, client.ErrUnknownPolicy) {
			return cli.WithSubject("policy "+d.Policy.Name, err)
		}
	}
	if err := confirmEdits(a, &o.confirmation, before, docs); err != nil {
		return err
	}

	var putErr error // the policies applied before it are still printed
	applied, changes := []api.Policy{}, []string{}
	for i, d := range docs {
		p, err := c.PutPolicy(cmd.Context(), d.Policy, o.edit.Options()...)
		if err != nil {
			putErr = cli.StoppedAfter(i, len(docs), cli.WithSubject("policy "+d.Policy.Name, err))
			break
		}
		change := "changed"
		switch before[i].Revision {
		case 0:
			change = "created"
		case p.Revision:
			change = "unchanged"
		}
		applied = append(applied, p)
		changes = append(changes, change)
	}
	if len(applied) > 0 {
		warnAboutEnforcement(cmd.Context(), a, c)
	}
	answer := map[string]any{"policies": applied}
	return errors.Join(putErr, a.Print(answer, func(w io.Writer) {
		for i, p := range applied {
			cli.WriteRow(w, p.Name, changes[i], policySummary(&p))
		}
	}))
}
