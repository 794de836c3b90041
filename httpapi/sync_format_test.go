package httpapi

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A replica of an older format would stop at such a sync. This test changes header.Newest, so it isn't parallel.
func TestTheCostsOfASyncReachOnlyALogThatKnowsThem(t *testing.T) {
	defer func(newest uint8) { header.Newest = newest }(header.Newest)
	sync := wire.Op{Kind: wire.Sync, Key: "k", Cost: 50, Costs: wire.NewCosts(map[string]int64{"burst": 1})}
	for format, want := range map[uint8]int64{7: 150, 8: 199} {
		header.Newest = format
		node := newTestNode(t)
		binaryResults(t, node.post("/v1/take/batch", binaryBatch(sync), binaryType))
		testutil.Equal(t, fmt.Sprint("the tokens in format ", format), node.remaining("api", "k"), want)
	}
}
