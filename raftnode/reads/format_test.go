package reads

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions exchange these messages.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const expected = `"slots": 2048, "index": 7`
	const step = expected + `, "from": 3, "time": 9`
	testutil.SharesJSON[expectation](t, `{`+expected+`}`)
	testutil.SharesJSON[ShardSummary](t, `{`+expected+`, "time": 9, "buckets": 1, "restore": 4, "restoring": 5,
		"usage": {"now": 8, "pooled": true, "other": true}}`)
	testutil.SharesJSON[usageRequest](t, `{`+step+`,
		"policy": "p", "revision": 6, "deleted": true, "pooled": true, "key": "aw==", "parts": true,
		"only_key": true, "search": "aw==", "others": ["q"]}`)
	testutil.SharesJSON[creditRequest](t, `{`+step+`, "query": {"policy": "p", "key": "k", "tag": "t"}, "revision": 6}`)
	testutil.SharesJSON[creditPage](t, `{"balance": 5, "debt": 1, "grants": [], "next": 4}`)
	testutil.SharesJSON[peekRequest](t, `{"op": "AQI=", "set": "AwQ=", "slot": 5, "held": true, "after_ms": 6}`)
	testutil.SharesJSON[peekReply](t, `{"reply": "AQI=", "age": 1000}`)
	testutil.SharesJSON[pageRequest](t, `{"id": 5, "cancel": true}`)
}
