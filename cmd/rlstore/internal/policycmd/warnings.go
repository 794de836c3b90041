package policycmd

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// confirmEdits calls warnAboutEdits, and asks for confirmation if an edit resets a policy's buckets or may undo another
// edit. In a script, an old revision is only a warning, because it is normal for a file that is applied repeatedly.
func confirmEdits(a *cli.App, confirmation *cli.Confirmation, before []api.Policy, after []policydoc.Doc) error {
	if resetWarning := warnAboutEdits(a.Stderr, before, after); resetWarning != "" {
		return a.Confirm(confirmation, resetWarning)
	}
	for i := range after {
		if mayUndoEdits(&before[i], &after[i]) && a.CanAsk() {
			return a.Confirm(confirmation, "To see what would change, run 'rlstore policy diff'.")
		}
	}
	return nil
}

// mayUndoEdits reports whether d would change a policy that has been edited since d was saved.
func mayUndoEdits(current *api.Policy, d *policydoc.Doc) bool {
	return isStale(current, d) && len(changedFields(*current, d.Policy)) > 0
}

// isStale reports whether a policy or its overrides have been edited since d was saved.
func isStale(current *api.Policy, d *policydoc.Doc) bool {
	return d.Revision != 0 && current.Revision != 0 && d.Revision != current.Revision
}

// warnAboutUndoneOverrides warns that a stale file changes overrides. It prints all that are removed or replaced,
// because the history doesn't keep them.
func warnAboutUndoneOverrides(w io.Writer, current *api.Policy, d *policydoc.Doc, changes []warnings.Change) {
	fmt.Fprintf(w, "warning: policy %s: the file is from revision %d, but the cluster has revision %d, "+
		"so this may undo newer edits to overrides, which 'rlstore policy revert' doesn't restore\n",
		current.Name, d.Revision, current.Revision)
	var lost []byte
	for _, c := range changes {
		if o := overrides.Permanent(c.Old); o != nil {
			line, _ := json.Marshal(asInFile(o)) // only strings and numbers
			lost = fmt.Appendf(lost, "  %s\n", line)
		}
	}
	if lost != nil {
		fmt.Fprintf(w, "To get back the overrides that this removes or replaces, "+
			"pass these lines to 'rlstore policy override set %s -f -':\n%s", current.Name, lost)
	}
}

// warnAboutEdits warns about the side effects of replacing each before[i] with after[i]. If an edit resets a policy's
// buckets, it returns that warning instead of printing it, so that the caller can ask for confirmation.
func warnAboutEdits(w io.Writer, before []api.Policy, after []policydoc.Doc) (resetWarning string) {
	var resets []string
	for i, d := range after {
		old := &before[i]
		if old.Revision == 0 { // the policy is new
			continue
		}
		if mayUndoEdits(old, &d) {
			what := "them"
			if d.HasOverrides {
				what = "all but the overrides"
			}
			fmt.Fprintf(w, "warning: policy %s: the file is from revision %d, but the cluster has revision %d, "+
				"so this may undo newer edits; to get %s back, run 'rlstore policy revert %[1]s %[3]d'\n",
				old.Name, d.Revision, old.Revision, what)
		}
		if policy.HasCredits(old) && (old.Pool == nil) != (d.Policy.Pool == nil) { // the edit is rejected
			continue
		}
		printWarnings(w, warnings.OfEdit(old, &d.Policy))
		resets = append(resets, warnings.ResetParts(old, &d.Policy)...)
	}
	return strings.Join(textsOf(warnings.Resets(resets)), "")
}
