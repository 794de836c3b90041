package sender

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestABatchPrefersSampledTraces(t *testing.T) {
	for name, c := range map[string]struct{ calls, want string }{
		"none sampled":       {"a-00 b-00", "b-00"},
		"some sampled":       {"a-00 b-01 b-01 c-01 d-03", "b-01 c-01 d-03"},
		"flags with letters": {"a-0a b-0b", "b-0b"},
	} {
		var b batch
		for traceparent := range strings.FieldsSeq(c.calls) {
			b.add(&Part{Trace: traceparent})
		}
		if got := strings.Join(b.traces(), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A caller that withdraws is told whether its part may have been applied. Both answers must stay true.
func TestAWithdrawnPartIsSentOnlyIfItsCallerWasToldSo(t *testing.T) {
	for name, c := range map[string]struct {
		progress    progress
		mayBeSent   bool // the current attempt may send the body that has the part
		wantEncoded bool // the next attempt gets a new body
	}{
		"before the first byte": {unsent, false, true},
		"while it is sent":      {sent, true, false},
		"after a lost reply":    {unknown, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			stays, leaves := &Part{Items: []*Item{{Policy: "p"}}}, &Part{Items: []*Item{{Policy: "p"}}}
			b := batch{progress: c.progress}
			b.add(stays)
			b.add(leaves)
			b.encode(wire.Session{})
			attempt := b.attempt

			b.detach(leaves, Failure{})
			b.remove(leaves)
			testutil.Equal(t, "MaybeApplied", leaves.Failure.MaybeApplied, c.mayBeSent)
			testutil.Equal(t, "the attempt may begin", b.begin(attempt), c.mayBeSent)
			testutil.Equal(t, "the batch needs encoding", b.needsEncoding(), c.wantEncoded)
		})
	}
}
