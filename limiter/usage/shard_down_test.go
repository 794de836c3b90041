package usage

import (
	"context"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// partlyDown is a node whose scans skip a shard.
type partlyDown struct{ Node }

func (partlyDown) ScanUsage(context.Context, string, string) (fsm.UsageScan, error) {
	return fsm.UsageScan{Incomplete: []string{"Shard 1 is unavailable."}}, nil
}

func TestAnExportThatSkipsAShardCanBeRetried(t *testing.T) {
	q := api.UsageQuery{Policy: "p", Key: "k", EndedAfter: "2026-01-01"}
	_, _, err := NewReporter(partlyDown{}, nil).open(t.Context(), q, q.Key)
	testutil.Equal(t, "the code", api.AsProblem(err).Code, api.NoLeader)
}
