package httpapi

import (
	"bufio"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

type voidBody struct {
	Policy *string `json:"policy"`
	Key    *string `json:"key"`
	ID     string  `json:"id"`
}

func (b *voidBody) fill(op *multibudget.Request) error {
	op.Grant = &wire.Grant{ID: b.ID}
	return (&keyBody{Policy: b.Policy, Key: b.Key}).fill(op)
}

type creditBody struct {
	voidBody
	Amount    int64          `json:"amount"`
	ExpiresAt jsontext.Value `json:"expires_at"` // a string or a number
	Reason    string         `json:"reason"`
}

func (b *creditBody) fill(op *multibudget.Request) error {
	if err := b.voidBody.fill(op); err != nil {
		return err
	}
	if op.Grant.Amount, op.Grant.Reason = b.Amount, b.Reason; b.ExpiresAt == nil {
		return nil
	}
	text := string(b.ExpiresAt)
	var number float64
	if json.Unmarshal(b.ExpiresAt, &number) == nil && number >= 1e9 { // a Unix time, even if it looks like a date
		text = "@" + strconv.FormatFloat(number, 'f', -1, 64)
	} else {
		json.Unmarshal(b.ExpiresAt, &text) // removes the quotes, if there are any
	}
	at, advice := parseInstant(text, `use a time such as "2027-12-31T00:00:00Z" or Unix seconds, or leave it out for never`)
	if advice != "" {
		return api.NewProblem(api.InvalidRequest, "expires_at is %.60q; %s", text, advice)
	}
	// Rounded up, so that no credit expires early. 0 would mean never.
	op.Grant.ExpiresAt = min(max(1, at.Add(time.Second-1).Unix()), wire.MaxExpiry)
	return nil
}

func (h *Handler) listCredits(w http.ResponseWriter, r *request) error {
	return h.host.ListCredits(w, r)
}

func (n nodeHost) ListCredits(w http.ResponseWriter, r *request) error {
	q, err := r.CreditQuery()
	if err != nil {
		return err
	}
	size := listingBytes
	if q.Key != "" {
		size = fairshare.RequestBytes
	}
	defer r.release()
	if err := cmp.Or(r.reserve(size), n.awaitCatalog(r)); err != nil {
		return err
	}
	rc := http.NewResponseController(w)
	rc.SetReadDeadline(time.Time{}) // the server's deadline would end the response
	setMedia(w, api.MediaJSON)
	return n.writeCredits(bufio.NewWriterSize(stallWriter{w, rc}, 16<<10), r, q)
}

// CreditQuery returns what r asks for, if its caller may see that.
func (r *request) CreditQuery() (fsm.CreditQuery, error) {
	params := &r.query
	q := fsm.CreditQuery{Policy: params.policy(r), Key: params.Get("key"), Tag: params.Get("tag")}
	switch {
	case q.Policy == "":
		params.failf("query parameter policy is required")
	case params.Has("key") && params.Has("tag"):
		params.failf("set either key or tag, not both")
	case params.Has("key"): // an empty one must not show a customer the grants of all others
		return q, cmp.Or(params.err, api.CheckKey(q.Key))
	case params.Has("tag") && api.CheckKey(q.Tag) != nil:
		params.failf("query parameter tag must be a part of a key, such as acme")
	}
	if p := r.AdmitRole(api.RoleRead); p != nil && params.err == nil {
		return q, p
	}
	return q, params.err
}

// writeCredits streams an [api.CreditList]. After an error, the response is either a problem or lacks its last chunk.
func (h *Handler) writeCredits(w *bufio.Writer, r *request, q fsm.CreditQuery) error {
	w.WriteString(`{"grants":[`)
	comma := ""
	sums, err := h.Usage.EachGrant(r.Context(), q, func(g *api.Grant) error {
		text, err := json.Marshal(g)
		if err == nil {
			_, err = fmt.Fprintf(w, "%s%s", comma, text)
		}
		comma = ","
		return err
	})
	if err != nil {
		return err
	}
	if fmt.Fprintf(w, `],"balance":%d`, sums.Balance); sums.Debt > 0 {
		fmt.Fprintf(w, `,"debt":%d`, sums.Debt)
	}
	w.WriteString("}\n")
	return w.Flush()
}
