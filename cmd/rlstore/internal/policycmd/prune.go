package policycmd

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// pruneOptions is --prune, and the flags that say which policies it may delete.
type pruneOptions struct {
	enabled    bool
	all        bool
	namespaces []string
}

func (o *pruneOptions) register(cmd *cobra.Command, usage string) {
	cmd.Flags().BoolVar(&o.enabled, "prune", false, usage+"; needs --namespace or --all")
	cmd.Flags().StringSliceVar(&o.namespaces, "namespace", nil,
		"with --prune: only policies in this `namespace`; can be repeated")
	cmd.Flags().BoolVar(&o.all, "all", false, "with --prune: policies in any namespace, or in none")
}

func (o *pruneOptions) checkFlags(cmd *cobra.Command) error {
	hasNamespace := cmd.Flags().Changed("namespace")
	switch {
	case !o.enabled && (o.all || hasNamespace):
		return cli.Usagef("--namespace and --all only say what --prune may delete; add --prune, or remove them")
	case o.all && hasNamespace:
		return cli.Usagef("use either --namespace or --all, not both")
	case o.enabled && !o.all && !hasNamespace:
		return cli.Usagef("--prune needs --namespace NS or --all, to say which policies it may delete")
	}
	for _, ns := range o.namespaces {
		if !policy.IsNamePart(ns) {
			return cli.Usagef("invalid --namespace %q; use the part of a policy's name before the slash", ns)
		}
	}
	return nil
}

// checkSkipped fails if a policy might be deleted only because its file wasn't read.
func (o *pruneOptions) checkSkipped(skipped []policyfiles.Skip) error {
	i := slices.IndexFunc(skipped, func(s policyfiles.Skip) bool { return s.MayHavePolicies })
	if !o.enabled || i < 0 {
		return nil
	}
	return cli.Usagef("--prune would delete any policies in %s, which was skipped (%s); "+
		"to leave it out on purpose, name the files instead of their directory", skipped[i].Path, skipped[i].Reason)
}

// covers reports whether --prune deletes a policy that the files don't have.
func (o *pruneOptions) covers(name string) bool {
	namespace, _, ok := strings.Cut(name, "/")
	return o.all || ok && slices.Contains(o.namespaces, namespace)
}

// unusedNamespaces returns those in which neither the cluster nor the files have a policy. They may be misspelled.
func (o *pruneOptions) unusedNamespaces(policies []api.Policy, docs []policydoc.Doc) []string {
	used := map[string]bool{}
	for _, p := range policies {
		used[path.Dir(p.Name)] = true
	}
	for _, d := range docs {
		used[path.Dir(d.Policy.Name)] = true
	}
	return slices.DeleteFunc(slices.Clone(o.namespaces), func(ns string) bool { return used[ns] })
}

// notInFiles returns the policies that docs don't have.
func notInFiles(policies []api.Policy, docs []policydoc.Doc) []api.Policy {
	inFiles := map[string]bool{}
	for _, d := range docs {
		inFiles[d.Policy.Name] = true
	}
	return slices.DeleteFunc(policies, func(p api.Policy) bool { return inFiles[p.Name] })
}

// pruneWarning says what deleting these policies means. It lists all of them, because the user has to confirm it.
func pruneWarning(doomed []api.Policy) string {
	text := "This deletes the policies that the files don't have, with their overrides, bans and history. " +
		"Later takes that use them will fail."
	for _, p := range doomed {
		text += fmt.Sprintf("\n  %s (%s)", p.Name, policySummary(&p))
	}
	return text
}
