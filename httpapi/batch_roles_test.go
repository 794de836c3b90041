package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestEachOperationOfABinaryBatchNeedsItsOwnRole(t *testing.T) {
	node := newAuthNode(t)
	reader := node.createToken("reader", api.RoleRead)
	batch := binaryBatch(wire.Op{Kind: wire.Peek, Key: "k"}, wire.Op{Kind: wire.Take, Key: "k", Cost: 1},
		wire.Op{Kind: wire.Refund, Key: "k", Cost: 1}, wire.Op{Kind: wire.Reset, Key: "k"},
		wire.Op{Kind: wire.Unblock, Key: "k"})
	results := binaryResults(t, node.post("/v1/take/batch", batch, reader, "Content-Type: "+api.MediaBatch))
	testutil.Equal(t, "the peek", results[0].Status, wire.StatusState)
	for i, role := range []string{"take", "take", "write", "write"} {
		testutil.Equal(t, "the code", results[i+1].Code, api.Forbidden)
		testutil.Contains(t, "the error", results[i+1].Detail, "needs the "+role+" role")
	}
	wantResponse(t, node.get("/v1/auth", rootAuth), 200, `"take"`, `"write"`, "role read")
}
