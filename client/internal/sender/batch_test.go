package sender

import (
	"strings"
	"testing"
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
