package monitorcmd

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestTopSaysIfNumbersAreEstimates(t *testing.T) {
	var out strings.Builder
	writeTop(&out, &api.Top{By: api.TopTaken, OneIn: 2})
	want := "The counts per key are estimates: the cluster is busy, so it counts only 1 in 2 batches.\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the suffix %q", out.String(), want)
	}
}
