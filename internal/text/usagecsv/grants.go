package usagecsv

import (
	"encoding/csv"
	"io"
	"strconv"

	"github.com/rlstore/rlstore/api"
)

// WriteGrants writes grants under a header.
func WriteGrants(w io.Writer, grants []api.Grant) error {
	out := csv.NewWriter(w) // it keeps its first error
	_ = out.Write([]string{"key", "id", "amount", "remaining", "spent", "expired", "voided", "expires_at", "reason"})
	var expires timeCell
	for _, g := range grants {
		row := []string{escape(g.Key), escape(g.ID)}
		for _, n := range [...]int64{g.Amount, g.Remaining, g.Spent, g.Expired, g.Voided} {
			row = append(row, strconv.FormatInt(n, 10))
		}
		_ = out.Write(append(row, expires.format(g.ExpiresAt), escape(g.Reason)))
	}
	out.Flush()
	return out.Error()
}
