package policycmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

func newDiff(a *cli.App) *cobra.Command {
	var input policyFiles
	cmd := &cobra.Command{
		Use:   "diff -f FILE",
		Short: "Show what 'policy apply' would change",
		Long: `Compare the policies in files with those in the cluster. This changes nothing.

Exit codes: 0 no differences, 1 there are differences, 2 a file has errors, 11 the cluster is unavailable.
Other errors, such as a rejected token, also exit with 1, but print nothing to standard output.`,
		SuggestFor:  []string{"plan"},
		Example:     `  rlstore policy diff -f api.yaml`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cobra.ArbitraryArgs,
		PreRunE:     input.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runDiff(cmd, a, input.paths) },
	}
	input.register(cmd)
	return cmd
}

// policyDiff is what would change in one policy.
type policyDiff struct {
	Policy  string        `json:"policy"`
	Created bool          `json:"created,omitempty"` // the policy is new
	Changes []fieldChange `json:"changes"`
}

// fieldChange is a field whose value would change. A missing value is null.
type fieldChange struct {
	Path string `json:"path"`
	Old  any    `json:"old"`
	New  any    `json:"new"`
}

func runDiff(cmd *cobra.Command, a *cli.App, files []string) error {
	docs, ok := parseFiles(a, files)
	if !ok {
		return cli.Usagef("a file has errors")
	}
	c, err := a.Connect(cmd.Context())
	if err != nil {
		return err
	}
	var before []api.Policy
	diffs := []policyDiff{}
	differs := false
	for _, d := range docs {
		old, err := c.Policy(cmd.Context(), d.Policy.Name)
		if err != nil && !errors.Is(err, client.ErrUnknownPolicy) {
			return cli.WithSubject("policy "+d.Policy.Name, err)
		}
		diff := policyDiff{Policy: d.Policy.Name, Created: err != nil, Changes: changedFields(old, d.Policy)}
		differs = differs || len(diff.Changes) > 0
		before = append(before, old)
		diffs = append(diffs, diff)
	}
	if resetWarning := warnAboutEdits(a.Stderr, before, docs); resetWarning != "" {
		fmt.Fprintln(a.Stderr, resetWarning)
	}
	err = a.Print(map[string]any{"policies": diffs}, func(w io.Writer) {
		for _, d := range diffs {
			writeDiff(w, d)
		}
	})
	if differs {
		err = cmp.Or(err, cli.ErrReported)
	}
	return err
}

func writeDiff(w io.Writer, d policyDiff) {
	switch {
	case d.Created:
		fmt.Fprintf(w, "policy %s is new\n", d.Policy)
	case len(d.Changes) == 0:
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
}

// changedFields lists the fields that differ. It matches limits by name, as buckets do.
func changedFields(old, new api.Policy) []fieldChange {
	old.Revision, new.Revision = 0, 0
	before, after := flattenPolicy(old), flattenPolicy(new)
	all := maps.Clone(before)
	maps.Copy(all, after)
	list := []fieldChange{}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if before[path] != after[path] {
			list = append(list, fieldChange{path, before[path], after[path]})
		}
	}
	return list
}

// flattenPolicy flattens a policy: its keys are like "limits[burst].rate". A policy without limits does
// not exist, so it has no fields.
func flattenPolicy(p api.Policy) map[string]any {
	flat := map[string]any{}
	if p.Limits == nil {
		return flat
	}
	text, err := json.Marshal(p)
	if err != nil {
		panic(err) // a policy holds only strings and numbers
	}
	var doc map[string]any
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&doc); err != nil {
		panic(err)
	}
	delete(doc, "name")
	delete(doc, "time_zone_rules") // the server adds them
	flatten(flat, "", doc)
	return flat
}

// flatten adds the fields of doc to flat. prefix is the path of doc, with a trailing dot.
func flatten(flat map[string]any, prefix string, doc map[string]any) {
	for field, v := range doc {
		field = prefix + field
		switch v := v.(type) {
		case map[string]any:
			flatten(flat, field+".", v)
		case []any:
			if _, ok := v[0].(map[string]any); !ok {
				flat[field] = fmt.Sprintf("%q", v)
				continue
			}
			for _, l := range v {
				limit := l.(map[string]any)
				name := limit["name"]
				delete(limit, "name")
				flatten(flat, fmt.Sprintf("%s[%v].", field, name), limit)
			}
		default:
			flat[field] = v
		}
	}
}
