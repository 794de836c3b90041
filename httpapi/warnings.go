package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// All warnings of a response fit into nginx's default buffer of 4 KiB, beside the other headers.
const (
	maxWarnings     = 5
	maxWarningBytes = 500
)

// setWarnings adds a header for each warning.
func setWarnings(w http.ResponseWriter, list []warnings.Warning) {
	if more := len(list) - (maxWarnings - 1); more > 1 {
		rest := warnings.Warning{
			Problem: fmt.Sprintf("there are %d more warnings", more),
			Remedy:  "to see them, make smaller edits",
		}
		list = append(warnings.Varied(list)[:maxWarnings-1], rest)
	}
	for _, warning := range list {
		// A long key may be in both parts. Each keeps its beginning.
		warning.Remedy = asASCII(warning.Remedy, maxWarningBytes/2)
		warning.Problem = asASCII(warning.Problem, maxWarningBytes-len("; ")-len(warning.Remedy))
		w.Header().Add(api.HeaderWarning, warning.String())
	}
}

// asASCII escapes all but printable ASCII as Go does, and cuts the result to maxBytes.
func asASCII(text string, maxBytes int) string {
	var escaped strings.Builder
	for _, r := range text {
		if ' ' <= r && r <= '~' {
			escaped.WriteRune(r)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	if escaped.Len() > maxBytes {
		return escaped.String()[:maxBytes-len("...")] + "..."
	}
	return escaped.String()
}

// overrideEdit is an edit of overrides that has been applied. It is judged by this node's copies of the catalog, because
// asking the leader could delay the response, or fail it.
type overrideEdit struct {
	before   *catalogfsm.Policy // nil if this node didn't know the policy yet
	revision uint64             // of the policy after it
	put      []api.Override     // with their ends resolved
	removed  []api.OverrideID
}

func (h *Handler) warnAboutOverrides(w http.ResponseWriter, e overrideEdit) {
	if e.before == nil {
		return
	}
	after, now := h.Catalog.CatalogView().Policy(e.before.Doc.Name), h.Catalog.CatalogTime()
	hasAfter := after != nil && after.Doc.Revision >= e.revision
	var changes []warnings.Change
	for i := range e.put {
		c := warnings.Change{ID: e.put[i].ID(), New: &e.put[i], Stored: &e.put[i]}
		if hasAfter {
			c.Compare(explainID(e.before, c.ID, now), explainID(after, c.ID, now))
		}
		changes = append(changes, c)
	}
	for _, id := range e.removed {
		if c, ok := warnings.Removal(id, explainID(e.before, id, now)); ok {
			changes = append(changes, c)
		}
	}
	setWarnings(w, warnings.OfApplied(&e.before.Doc, changes))
}
