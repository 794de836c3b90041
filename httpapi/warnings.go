package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/warnings"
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
			Remedy:  "to see them, correct the others, or make smaller edits",
		}
		list = append(list[:maxWarnings-1], rest)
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

// overrideReview judges an edit of overrides by this node's copy of the catalog, as it was before the edit. Asking the
// leader could delay the edit, or fail it.
type overrideReview struct {
	policy  *catalogfsm.Policy // nil if this node doesn't know it yet
	now     uint64             // the catalog's time
	changes []warnings.Change
	zeroed  []api.OverrideID
}

func (h *Handler) newReview(policy string) *overrideReview {
	return &overrideReview{policy: h.Catalog.CatalogView().Policy(policy), now: h.Catalog.CatalogTime()}
}

// add notes that o is written with this id, or removed if it is nil. stored is the response to a single write, or nil.
func (v *overrideReview) add(id api.OverrideID, o, stored *api.Override) {
	c := warnings.Change{ID: id, New: o, Stored: stored}
	if v.policy != nil && id.Action != api.ActionBan {
		var x api.Explanation
		v.policy.Explain(cmp.Or(id.Key, id.Network), v.now, &x)
		c.Learn(&x)
		isRemoval := o == nil && c.Old != nil
		if isRemoval && c.Old.Then == nil && len(x.Wider) > 0 { // it uncovers a wider one
			c.Old.Then = &x.Wider[0]
		}
	}
	if c.New != nil || c.Old != nil {
		v.changes = append(v.changes, c)
	}
}

func (v *overrideReview) warnings() []warnings.Warning {
	if v.policy == nil {
		return nil
	}
	p := &v.policy.Doc
	return slices.Concat(warnings.ZeroRates(v.zeroed), warnings.Losses(p, v.changes), warnings.OfOverrides(p, v.changes))
}
