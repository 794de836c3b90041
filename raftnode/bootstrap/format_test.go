package bootstrap

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

// During an upgrade, nodes of two versions exchange these messages.
func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	const node = `{"id": "n1#c3122380", "raft": "n1:9101", "http": "http://n1:8101"}`
	testutil.SharesJSON[member.Member](t, node)
	testutil.SharesJSON[member.Plan](t,
		`{"cluster_id": "9c1d", "shards": 3, "members": [`+node+`], "bucket_memory": "1GiB", "format": 2}`)
	testutil.SharesJSON[ClusterInfo](t, `{"cluster_id": "9c1d", "shards": 3, "members": [`+node+`], "placed": true}`)
}
