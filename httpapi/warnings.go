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

// warnAboutOverrides warns about writes that have been applied, and have ended the layers in replaced. before is nil if
// this node didn't know the policy yet, and revision is the policy's after them. They are judged by this node's copies
// of the catalog, because asking the leader could delay the response, or fail it.
func (h *Handler) warnAboutOverrides(w http.ResponseWriter, before *catalogfsm.Policy, revision uint64,
	put, replaced []api.Override) {
	if before == nil {
		return
	}
	after, now := h.Catalog.CatalogView().Policy(before.Doc.Name), h.Catalog.CatalogTime()
	hasAfter := after != nil && after.Doc.Revision >= revision
	lost := map[api.OverrideID][]api.Override{}
	for _, layer := range replaced {
		lost[layer.ID()] = append(lost[layer.ID()], layer)
	}
	var changes []warnings.Change
	for _, o := range put {
		o.Replaced = lost[o.ID()]
		c := warnings.Change{ID: o.ID(), New: &o, Stored: &o}
		if hasAfter {
			c.Compare(explainID(before, c.ID, now), explainID(after, c.ID, now))
		}
		changes = append(changes, c)
	}
	setWarnings(w, warnings.OfOverrides(&before.Doc, changes))
}
