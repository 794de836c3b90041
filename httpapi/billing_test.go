package httpapi

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const monthly = "{name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 2}"

// billedNode has the policy "bill", whose key "k" its methods act on.
type billedNode struct {
	*testNode
	t *testing.T
}

// newBilledNode returns a node whose policy has the limit monthly, and these further fields.
func newBilledNode(t *testing.T, fields string) billedNode {
	node := billedNode{newTestNode(t), t}
	node.addPolicies("name: bill\nlimits: [" + monthly + "]\n" + fields)
	return node
}

// send posts a request with further JSON fields, which begin with a comma.
func (node billedNode) send(path, format string, args ...any) response {
	node.t.Helper()
	return node.post(path, `{"policy":"bill","key":"k"`+fmt.Sprintf(format, args...)+"}")
}

// mustTake returns the take's receipt.
func (node billedNode) mustTake(cost int) string {
	node.t.Helper()
	r := node.send("/v1/take", `,"cost":%d`, cost)
	wantResponse(node.t, r, 200, `"receipt":"rct_`)
	return decodeInto[api.Decision](node.t, r).Receipt
}

func (node billedNode) mustRefund(receipt string) {
	node.t.Helper()
	wantResponse(node.t, node.send("/v1/refund", `,"receipt":%q`, receipt), 200)
}

// wantState checks the usage of all windows, and the tokens left in the current one.
func (node billedNode) wantState(when string, used, left int64) {
	node.t.Helper()
	var sum int64
	for _, row := range decodeInto[api.UsageList](node.t, node.get("/v1/usage?policy=bill&window=all")).Usage {
		sum += row.Used
	}
	testutil.Equal(node.t, "the usage "+when, sum, used)
	testutil.Equal(node.t, "the tokens left "+when, node.remaining("bill", "k"), left)
}

func TestEveryFormOfATakeHasAReceiptIfThePolicyHasKeep(t *testing.T) {
	node := newBilledNode(t, "")
	for _, atomic := range []bool{false, true} {
		r := node.post("/v1/take/batch", fmt.Sprintf(`{"atomic":%t,"requests":[
			{"policy":"bill","key":"{k}","cost":7},{"policy":"api","key":"{k}"}]}`, atomic))
		results := decodeInto[api.BatchResponse](t, r).Results
		testutil.Equal(t, "the receipt without keep", results[1].Receipt, "")
		r = node.post("/v1/refund", fmt.Sprintf(`{"policy":"bill","key":"{k}","receipt":%q}`, results[0].Receipt))
		wantFields(t, r, 200, `{"refunded":7,"remaining":1000}`)
	}
	first := node.send("/v1/take", `,"cost":900,"request_id":"r"`)
	again := node.send("/v1/take", `,"cost":900,"request_id":"r"`)
	wantFields(t, again, 200, fmt.Sprintf(`{"duplicate":true,"receipt":%q}`, decodeInto[api.Decision](t, first).Receipt))
	wantResponse(t, node.send("/v1/take?deny_status=429", `,"cost":900`), 429, `"receipt":"rct_`)
}

func TestARefundWithAReceiptUndoesNoMoreThanItsTake(t *testing.T) {
	node := newBilledNode(t, "")
	node.mustTake(500)
	wantFields(t, node.send("/v1/refund", `,"cost":30,"receipt":%q`, node.mustTake(100)), 200, `{"refunded":30}`)
	wantFields(t, node.send("/v1/refund", `,"cost":900,"receipt":%q`, node.mustTake(100)), 200, `{"refunded":100}`)
	node.mustRefund(node.mustTake(1000)) // denied
	node.mustRefund(decodeInto[api.Decision](t, node.send("/v1/take", `,"costs":{"month":40}`)).Receipt)
	node.wantState("after the refunds", 570, 430)

	receipt := node.mustTake(10)
	for _, bad := range []string{"", "x", receipt[:len(receipt)-4]} {
		wantProblem(t, node.send("/v1/refund", `,"receipt":%q`, bad), api.InvalidRequest, "receipt")
	}
	otherKey := fmt.Sprintf(`{"policy":"bill","key":"other","receipt":%q}`, receipt)
	wantProblem(t, node.post("/v1/refund", otherKey), api.InvalidRequest, "receipt")
	node.wantState("after invalid refunds", 580, 420)
}

func TestOverdrawsAndCommitsCountInFull(t *testing.T) {
	node := newBilledNode(t, "")
	id := node.mustReserve(`{"policy":"bill","key":"k","cost":100}`)
	node.mustTake(800)
	wantFields(t, node.send("/v1/take", `,"cost":400,"overdraw":true`), 200, `{"allowed":false}`)
	node.wantState("after the overdraw", 1300, 0)
	wantFields(t, node.post("/v1/reservations/"+id+"/commit", `{"cost":3500}`), 200, `{"committed":3500}`)
	node.wantState("after the commit", 4700, 0)
}

func TestUnblockLeavesUsageAndReservations(t *testing.T) {
	node := newBilledNode(t, "block_for: [1h, 9h]")
	id := node.mustReserve(`{"policy":"bill","key":"k","cost":100}`)
	node.mustTake(800)
	for range 2 { // the second block is the short one again
		node.mustTake(200)
		wantFields(t, node.send("/v1/explain", ""), 200, `{"passes":false,"blocked_for_ms":3600000}`)
		wantFields(t, node.send("/v1/unblock", ""), 200, `{"unblocked":true}`)
		node.wantState("after the unblock", 900, 100)
	}
	wantFields(t, node.post("/v1/reservations/"+id+"/commit", `{"cost":60}`), 200, `{"committed":60}`)
	node.wantState("after the commit", 860, 140)
}
