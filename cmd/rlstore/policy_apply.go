package main

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy"
)

type applyOptions struct {
	files        policyFiles
	edit         editOptions
	confirmation confirmation
}

func newPolicyApply(a *app) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Create or replace policies from a file",
		Long: `Create or replace the policies in YAML or JSON files. Separate several policies with "---".
If any of them has errors, nothing changes. Otherwise, they are applied in order until one fails.

If you add or remove a policy's pool, its buckets start full again, so the command asks first.`,
		Example: `  rlstore policy apply -f api.yaml
  rlstore policy apply -f policies/
  echo '{name: api, limits: [{rate: 100, per: 1s}]}' | rlstore policy apply -f -`,
		SuggestFor:  []string{"add", "create", "edit", "put", "set", "update"},
		Annotations: needs(api.RoleWrite),
		Args:        cobra.ArbitraryArgs,
		PreRunE:     o.files.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runPolicyApply(cmd, a, &o) },
	}
	o.files.register(cmd)
	o.edit.register(cmd)
	o.confirmation.register(cmd)
	return cmd
}

func runPolicyApply(cmd *cobra.Command, a *app, o *applyOptions) error {
	docs, ok := a.parseFiles(o.files.paths)
	if !ok {
		return errors.New("nothing was applied, because a file has errors")
	}
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	before, resets := make([]api.Policy, len(docs)), []string{}
	for i, d := range docs {
		before[i], err = readBeforeEdit(cmd.Context(), c, d.Policy.Name)
		if err != nil && !errors.Is(err, client.ErrUnknownPolicy) {
			return prefixError("policy "+d.Policy.Name, err)
		}
		warnAboutRenamedLimits(a.stderr, "policy "+d.Policy.Name, before[i].Limits, d.Policy.Limits)
		if resetsBuckets(&before[i], &d.Policy) {
			resets = append(resets, d.Policy.Name)
		}
	}
	if len(resets) > 0 {
		what := "This adds or removes a pool, so all buckets in these policies will start full again: " + strings.Join(resets, ", ")
		if err := a.confirm(&o.confirmation, what); err != nil {
			return err
		}
	}

	var putErr error // the policies applied before it are still printed
	applied, changes := []api.Policy{}, []string{}
	for i, d := range docs {
		p, err := c.PutPolicy(cmd.Context(), d.Policy, o.edit.options()...)
		if err != nil {
			putErr = prefixError("policy "+d.Policy.Name, err)
			break
		}
		change := "changed"
		switch before[i].Revision {
		case 0:
			change = "created"
		case p.Revision:
			change = "unchanged"
		}
		applied, changes = append(applied, p), append(changes, change)
	}
	answer := map[string]any{"policies": applied}
	return errors.Join(putErr, a.print(answer, func(w io.Writer) {
		for i, p := range applied {
			writeRow(w, p.Name, changes[i], policySummary(&p))
		}
		if len(applied) > 0 {
			a.warnAboutEnforcement(cmd.Context(), c)
		}
	}))
}

// resetsBuckets reports whether an edit adds or removes a pool. old has no limits if the policy is new.
func resetsBuckets(old, new *api.Policy) bool {
	if old == nil || new == nil || old.Limits == nil {
		return false
	}
	return (old.Pool == nil) != (new.Pool == nil) || resetsBuckets(policy.Anonymous(old), policy.Anonymous(new))
}
