package activity

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions exchange these messages.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const at = `"2026-01-01T00:00:00Z"`
	testutil.SharesJSON[query](t, `{"top": "denied",
		"denials": {"Key": "k", "Policy": "api", "Since": `+at+`, "Until": `+at+`, "Limit": 10,
			"IncludeRule": true},
		"traffic": true, "policy": "api", "namespaces": ["shop"], "wants_latency": true,
		"shown": {"keys": {"k": true}, "first": `+at+`}}`)
	testutil.SharesJSON[TopPart](t, `{"one_in": 2, "floor": 3,
		"keys": [{"policy": "api", "key": "k", "taken": 9, "denied": 4, "error_bound": 1, "unit": "tokens"}],
		"callers": [{"token": "ci", "address": "10.0.0.1", "takes_per_second": 1.5, "denied": 4, "rejected": 5}],
		"others": [{"policy": "api", "key": "j", "taken": 9, "denied": 0, "error_bound": 1, "unit": "tokens"}],
		"networks": {"one_in": 0, "floor": 1, "keys": [], "callers": null}, "has_gap": true}`)
	testutil.SharesJSON[trafficPart](t, `{"end": `+at+`, "points": [{"takes": 9, "denied": 4, "shadowed": 1}],
		"policies": {"api": {"now": {"takes": 9, "denied": 4, "shadowed": 1},
			"hour_ago": {"takes": 2, "denied": 1, "shadowed": 1}}},
		"missing": ["n2"], "service": [{"latency": [0, 2], "failed": 3}, {}], "uptime_ns": 5, "leaders": "AAEC",
		"complete": true}`)
	testutil.SharesJSON[denialsPart](t, `{"denials": [{"first": `+at+`, "last": `+at+`, "count": 2,
			"policy": "api", "key": "k", "limit_name": "l", "shadowed": true, "cost": 3, "limit": 10, "remaining": 1,
			"commit": {"shard": 1, "index": 7, "offset": 2, "time_ns": 1000}, "policy_revision": 4, "source": "store"}],
		"unrecorded": 5, "deleted_before": `+at+`, "missing": ["n2"], "incomplete": ["Why."],
		"off": true, "removed": {"n3#01234567": `+at+`}}`)
}
