package multibudget

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestRequestsComeOutOfABatchAsTheyWentIn(t *testing.T) {
	also := []api.Budget{{Policy: "team", Key: "{a}red"}, {Policy: "org", Key: "{a}"}}
	refund := Request{Policy: "user", Also: also, Op: wire.Op{Kind: wire.Refund, Key: "{a}ann", Cost: 2}}
	refund.SetReceipts(wire.Receipts{wire.ReceiptForNothing, "", wire.ReceiptForNothing})
	requests := []Request{
		{Policy: "user", Also: also, Op: wire.Op{Kind: wire.Take, Key: "{a}ann", Cost: 300, WantsReceipt: true}},
		{Inline: "[]", Also: also[1:], Op: wire.Op{Kind: wire.Take, Key: "{a}", Cost: 1, RequestID: "r", Priority: true}},
		{Op: wire.Op{Kind: wire.ReleasePermit, Hold: &wire.HoldArgs{ID: wire.RandomHoldID("k")}}},
		refund,
	}
	const further = 2 * fewPolicies
	for i := range 2 * further {
		requests = append(requests, Request{Policy: fmt.Sprint(i % further), Op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}})
	}
	var w Writer
	for i := range requests {
		w.Add(&requests[i])
	}
	b, err := wire.DecodeBatch(wire.AppendBatch(nil, &w.Batch))
	testutil.Must(t, err)
	testutil.Equal(t, "policies", len(b.Policies), 4+further)
	if got := slices.Collect(Requests(b)); !reflect.DeepEqual(got, requests) {
		t.Errorf("got\n%+v\nwant\n%+v", got, requests)
	}
}
