package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

// Long error messages can make a reply far larger than its batch.
func TestAReplyLargerThanASnapshotRecordSurvivesARestart(t *testing.T) {
	var limits []wire.Limit
	for i := range bucket.MaxLimits {
		limits = append(limits, wire.Limit{Name: fmt.Sprintf("%064d", i), Rate: 1, PerNS: 1e9, Burst: 1})
	}
	typo := take("k", 1)
	typo.Costs = wire.NewCosts(map[string]int64{strings.Repeat("\x01", 64): 1})
	b := &wire.Batch{Session: wire.Session{ID: [16]byte{1}, Seq: 1}}
	for range api.MaxBatch {
		b.Add(typo)
	}
	set := policy.NewSet(wire.LimitSet{Policy: strings.Repeat("p", 129), Revision: 1, Limits: limits})
	r := newRig(t)
	reply := r.apply(entryOf(1, b, set))[0]
	if len(reply) <= snapshot.MaxRecord {
		t.Fatalf("the reply has only %d bytes", len(reply))
	}
	r.restart()
	wire.MarkReplayed(reply)
	if again := r.apply(entryOf(2, b, set))[0]; !bytes.Equal(again, reply) {
		t.Errorf("the retry got a different reply: %d bytes instead of %d", len(again), len(reply))
	}
}
