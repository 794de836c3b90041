package policycmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/hazards"
)

func newLint(a *cli.App) *cobra.Command {
	var input policyfiles.Input
	cmd := &cobra.Command{
		Use:        "lint FILE...",
		Short:      "Check policy files without a server",
		SuggestFor: []string{"check", "test", "validate", "verify"},
		Example: `  rlstore policy lint api.yaml
  rlstore policy lint -R policies/`,
		Annotations: cli.Traits(cli.Offline),
		PreRunE:     input.ParseArgs,
		RunE:        func(*cobra.Command, []string) error { return runLint(a, &input) },
	}
	input.Register(cmd)
	return cmd
}

func runLint(a *cli.App, input *policyfiles.Input) error {
	files, err := input.Parse(a)
	if err != nil {
		return err
	}
	var results []lintResult
	errorCount := 0
	for _, f := range files {
		l := lintResult{File: f.Path, Policies: []string{}, Errors: []api.FieldError{}}
		for _, d := range f.Docs {
			l.Policies = append(l.Policies, d.Policy.Name)
			found := hazardsOfFile(hazards.Empty(), &d, d.Overrides, nil)
			printHazards(a.Stderr, found)
			if !hasSecret(found) {
				warnAboutOverrides(a.Stderr, &d.Policy, asUnchanged(d.Overrides))
			}
			l.Notes = append(l.Notes, lintNotes(&d.Policy)...)
			if anonymous := policy.AnonymousPart(&d.Policy); anonymous != nil {
				l.Notes = append(l.Notes, lintNotes(anonymous)...)
			}
		}
		l.Errors = append(l.Errors, f.Errs...)
		errorCount += len(f.Errs)
		results = append(results, l)
	}
	answer := struct {
		Files   []lintResult       `json:"files"`
		Skipped []policyfiles.Skip `json:"skipped,omitempty"`
	}{results, input.Skipped}
	err = a.Print(answer, func(w io.Writer) {
		for _, l := range results {
			if len(l.Errors) == 0 {
				cli.WriteRow(w, l.File, describe.Count(len(l.Policies), "valid policy", "valid policies"))
				for i := range l.Notes {
					fmt.Fprintln(w, &l.Notes[i])
				}
			}
		}
	})
	if errorCount > 0 {
		err = errors.Join(err, errors.New(describe.Count(errorCount, "error", "errors")))
	}
	return err
}

// lintResult is the result for one file.
type lintResult struct {
	File     string           `json:"file"`
	Policies []string         `json:"policies"`
	Notes    []lintNote       `json:"notes,omitempty"`
	Errors   []api.FieldError `json:"errors"`
}

// lintNote describes the trade-off that a mode other than strict makes for one limit.
type lintNote struct {
	Policy string `json:"policy"`
	Mode   string `json:"mode"`
	Limit  string `json:"limit"`

	// For soft: by how many tokens two processes can exceed the limit. Each additional process adds at most that many
	// again.
	ExceededBy int64 `json:"exceeded_by,omitempty"`
	by3, by10  int64 // the same for 3 and 10 processes
	// For leased and auto: how many tokens can be unavailable after processes crash, and for how
	// long.
	Stranded      int64 `json:"stranded,omitempty"`
	StrandedForMS int64 `json:"stranded_for_ms,omitempty"`
}

// lintNotes returns a note for each limit of a policy, or none if its mode is strict.
func lintNotes(p *api.Policy) (notes []lintNote) {
	for _, l := range policy.Resolve(p).Limits {
		n := lintNote{Policy: p.Name, Mode: p.Mode, Limit: l.Name}
		switch {
		case p.SyncInterval > 0:
			bound := func(processes int) int64 { return policy.SoftBound(&l, time.Duration(p.SyncInterval), processes) }
			n.ExceededBy, n.by3, n.by10 = bound(2), bound(3), bound(10)
		case p.LeaseTTL > 0:
			// Nothing returns the tokens of a crashed process, so they come back as if they were spent.
			n.Stranded, n.StrandedForMS = l.Burst, api.Millis(l.Window())
		default:
			continue
		}
		notes = append(notes, n)
	}
	return notes
}

func (n *lintNote) String() string {
	place := fmt.Sprintf("  %s (%s), limit %s: ", n.Policy, n.Mode, n.Limit)
	if n.ExceededBy > 0 {
		return place + fmt.Sprintf("takes can exceed it by up to %d with 2 processes, %d with 3, %d with 10",
			n.ExceededBy, n.by3, n.by10)
	}
	return place + fmt.Sprintf("exact, but if processes crash, up to %d tokens are unavailable for up to %s",
		n.Stranded, describe.DurationMS(n.StrandedForMS))
}
