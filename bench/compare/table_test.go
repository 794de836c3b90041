//go:build check

package main

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARatioAboveOneMeansThatTheFirstStoreIsFaster(t *testing.T) {
	f := figures{
		"rlstore batches": {2000, 9000, 4000}, "release batches": {1000, 3000, 8000},
		"rlstore one p50": {0.1234}, "release one p50": {0.4936},
	}
	var out strings.Builder
	testutil.Must(t, f.print(&out, loads, treeAndRelease))
	wantRows(t, out.String(), "|batches of 1,000|4,000|3,000|2.00 (0.50 to 3.00)|", "in ms|0.123|0.494|4.00 (4.00 to 4.00)|")
}
