package main

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/policy"
)

func newPolicyApply(a *app) *cobra.Command {
	var input policyFiles
	var o editOptions
	var sure confirmation
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Create or replace policies from a file",
		Long: `Create or replace the policies in YAML or JSON files. Separate several policies with "---".
If any of them has errors, nothing changes. Otherwise, they are applied in order until one fails.

If you add a pool to a policy or remove it, the policy's buckets start full again, so the command asks first.`,
		Example: `  rlstore policy apply -f api.yaml
  rlstore policy apply -f policies/
  echo '{name: api, limits: [{rate: 100, per: 1s}]}' | rlstore policy apply -f -`,
		SuggestFor:  []string{"add", "create", "edit", "put", "set", "update"},
		Annotations: writes(api.RoleWrite),
		Args:        cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			files, err := input.list(args)
			if err != nil {
				return err
			}
			return runPolicyApply(cmd, a, &o, &sure, files)
		},
	}
	input.register(cmd)
	o.register(cmd)
	sure.register(cmd)
	return cmd
}

func runPolicyApply(cmd *cobra.Command, a *app, o *editOptions, sure *confirmation, files []string) error {
	docs, ok := a.parseFiles(files)
	if !ok {
		return errors.New("nothing was applied, because a file has errors")
	}
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	olds, resets := make([]api.Policy, len(docs)), []string{}
	for i, d := range docs {
		olds[i], err = c.Policy(cmd.Context(), d.Policy.Name)
		if err != nil && !errors.Is(err, client.ErrUnknownPolicy) {
			return prefixError("policy "+d.Policy.Name, err)
		}
		if resetsBuckets(&olds[i], &d.Policy) {
			resets = append(resets, d.Policy.Name)
		}
	}
	if len(resets) > 0 {
		if err := a.confirm(sure, "This adds or removes a pool, so all buckets of these policies start full again: "+strings.Join(resets, ", ")); err != nil {
			return err
		}
	}
	err = nil
	applied, changes := []api.Policy{}, []string{}
	for i, d := range docs {
		p, perr := c.PutPolicy(cmd.Context(), d.Policy, o.options()...)
		if perr != nil {
			err = prefixError("policy "+d.Policy.Name, perr)
			break
		}
		change := "changed"
		switch olds[i].Revision {
		case 0:
			change = "created"
		case p.Revision:
			change = "unchanged"
		}
		applied, changes = append(applied, p), append(changes, change)
	}
	answer := map[string]any{"policies": applied}
	return errors.Join(err, a.print(answer, func(w io.Writer) {
		for i, p := range applied {
			row(w, p.Name, changes[i], fullText(&p))
		}
		if len(applied) > 0 {
			a.warnOfEnforcement(cmd, c)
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
