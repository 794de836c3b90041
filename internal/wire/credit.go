package wire

import (
	"cmp"
	"encoding/binary"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Grant is an [api.Grant] without its key. An operation sets only ID and, to add it, Amount, ExpiresAt and Reason.
type Grant struct {
	ID, Reason             string
	Amount                 int64
	ExpiresAt              int64 // seconds since 1970, up to [MaxExpiry]; 0 means never
	Spent, Expired, Voided int64
}

// MaxExpiry is the last second of the year 9999.
const MaxExpiry = 253402300799

// Remaining returns the tokens that can still be spent.
func (g *Grant) Remaining() int64 { return g.Amount - g.Spent - g.Expired - g.Voided }

// API returns g as users see it.
func (g *Grant) API(key string) api.Grant {
	a := api.Grant{
		Key: key, ID: g.ID, Reason: g.Reason, Amount: g.Amount,
		Remaining: g.Remaining(), Spent: g.Spent, Expired: g.Expired, Voided: g.Voided,
	}
	if g.ExpiresAt != 0 {
		a.ExpiresAt = new(time.Date(1970, 1, 1, int(g.ExpiresAt/3600), 0, int(g.ExpiresAt%3600), 0, time.UTC))
	}
	return a
}

// AppendGrant appends the fields of g in their order, as uvarints and strings with a uvarint length.
func AppendGrant(dst []byte, g *Grant) []byte {
	if g == nil { // Op.Check rejects this
		g = new(Grant)
	}
	dst = codec.AppendString(codec.AppendString(dst, g.ID), g.Reason)
	for _, n := range [...]int64{g.Amount, g.ExpiresAt, g.Spent, g.Expired, g.Voided} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// ReadGrant is the inverse of [AppendGrant]. The result shares no memory with r.
func ReadGrant(r *codec.Reader) *Grant {
	return &Grant{
		strings.Clone(r.Text()), strings.Clone(r.Text()), r.Number(0, maxNumber), r.Number(0, maxNumber),
		r.Number(0, api.MaxCost), r.Number(0, api.MaxCost), r.Number(0, api.MaxCost),
	}
}

func (op *Op) checkGrant() error {
	g := op.Grant
	switch {
	case g == nil:
		return api.CheckGrantID("")
	case op.Kind == AddCredits && (g.Amount < 1 || g.Amount > api.MaxCost):
		return invalidf("amount is %d; it must be 1 to %d", g.Amount, api.MaxCost)
	case g.ExpiresAt < 0 || g.ExpiresAt > MaxExpiry:
		return invalidf("expires_at must be in the future, and before the year 10000")
	}
	return cmp.Or(api.CheckGrantID(g.ID), api.CheckNote("reason", g.Reason))
}

// Draw is a part of a charge that the allowance didn't cover.
type Draw struct {
	Grant  int64 // the number of the grant that paid it, or 0 if it became a debt
	Tokens int64
}

// MaxDraws bounds the draws of one charge. It exceeds [api.MaxLiveGrants], because refunds can revive spent grants.
const MaxDraws = 128

// AppendDraws appends the number of draws, and then the fields of each, all as uvarints.
func AppendDraws(dst []byte, draws []Draw) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(draws)))
	for _, d := range draws {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(d.Grant)), uint64(d.Tokens))
	}
	return dst
}

// ReadDraws is the inverse of [AppendDraws], for at least one draw.
func ReadDraws(r *codec.Reader) (draws []Draw) {
	for range r.Number(1, MaxDraws) {
		draws = append(draws, Draw{r.Number(0, maxNumber), r.Number(1, api.MaxCost)})
	}
	return draws
}
