//go:build check

package main

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTablesShowMediansAndRatios(t *testing.T) {
	r := run{rlstore: "true", figures: figures{
		"rlstore 64": {9e9, 1, 3e6}, "redis 64": {3e6, 1e6, 2e6}, "redis 64 p50": {0.1, 0.1469},
	}}
	var out strings.Builder
	testutil.Must(t, r.print(t.Context(), &out))
	wantRows(t, out.String(),
		"|takes/s, 64 callers|3,000,000|Redis, 64 callers|2,000,000|1.50 (0.00 to 3000.00)|",
		"|takes/s, 64 callers|3,000,000|Redis with replicas and fsync|not measured||",
		"|Redis in memory|Lua|64 callers|2,000,000|0.123|not measured|")
}
