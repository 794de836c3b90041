package usage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// applying is a node whose shard has been idle for a while, and has an entry that it applies a little later.
type applying struct {
	Node
	appliedAt time.Time
}

func (applying) CatalogView() *catalogfsm.View { return new(catalogfsm.View) }

func (n applying) ScanUsage(context.Context, string, string) (fsm.UsageScan, error) {
	now := time.Now()
	if now.Before(n.appliedAt) {
		now = now.Add(-6 * time.Second)
	}
	return fsm.UsageScan{Shards: []fsm.UsageSummary{{Now: now.UnixNano(), OtherRows: true}}}, nil
}

func TestAnExportWaitsForAClockThatIsBrieflyBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReporter(applying{appliedAt: time.Now().Add(50 * time.Millisecond)}, nil)
		q := api.UsageQuery{Policy: "p", EndedAfter: time.Now().Format(time.RFC3339Nano)}
		_, _, err := r.open(t.Context(), q, "")
		testutil.Must(t, err)

		q.EndedAfter = time.Now().Add(time.Second).Format(time.RFC3339Nano)
		_, _, err = r.open(t.Context(), q, "")
		testutil.Contains(t, "a later time", api.AsProblem(err).Detail, "in the future")
	})
}
