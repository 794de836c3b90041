package mesh

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions exchange these messages.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const from = `{"cluster": "9c1d", "node": "n1#c3122380", "format": 1, "newest_format": 2}`
	testutil.SharesJSON[Identity](t, from)
	testutil.SharesJSON[hello](t, `{"from": `+from+`, "to": "n2#5123421f", "group": 3}`)
	testutil.SharesJSON[problemFrame](t, `{"type": "urn:rlstore:problem:not-leader", "title": "t", "status": 421,
		"detail": "d", "instance": "i", "code": "not-leader", "retryable": true, "outcome": "not_applied",
		"request_id": "r", "trace_id": "ab12", "errors": [{"line": 1, "path": "p", "message": "m"}],
		"leader": "http://n2:8101", "shard": 3, "slot_map_version": 1, "policies": "AQI=", "retry_after_ns": 1000}`)
}
