package monitorcmd

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestTopSaysIfNumbersAreEstimates(t *testing.T) {
	var out strings.Builder
	new(topOptions).write(&out, api.Top{By: api.TopTaken, OneIn: 2})
	want := "The counts per key are estimates: the cluster is busy, so it counts only 1 in 2 batches.\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want the suffix %q", out.String(), want)
	}
}

func TestTopSaysWhichNodesCountsAreLacking(t *testing.T) {
	for _, o := range []topOptions{{}, {networks: true}} {
		var out strings.Builder
		o.write(&out, api.Top{By: api.TopDenied, Missing: []string{"n1"}, Started: []string{"n2", "n3"}})
		want := "Incomplete: n1 did not respond.\n\nIncomplete: n2 and n3 started in the last two minutes.\n\n"
		if !strings.HasPrefix(out.String(), want) {
			t.Errorf("with %+v: got %q, want the prefix %q", o, out.String(), want)
		}
	}
}
