package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAPurgeDeletesWhatADeletionLeaves(t *testing.T) {
	node := newAuthNode(t)
	const bill = "{name: shop/bill, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 2}]}"
	admin, other := node.createToken("ann", api.RoleAdmin), node.createToken("bob", api.RoleWrite, "bank")
	const path, usage = "/v1/policies/shop/bill", "/v1/usage?policy=shop/bill"
	node.addPolicies(bill)
	wantResponse(t, node.post("/v1/take", `{"policy":"shop/bill","key":"acme","cost":7}`, admin), 200)
	deleted := func(token string) []api.DeletedPolicy {
		return decodeInto[api.Cluster](t, node.get("/v1/cluster", token)).DeletedPolicies
	}

	wantProblem(t, node.do("DELETE", path+"?purge=maybe", "", admin), api.InvalidRequest, "true or false")
	wantProblem(t, node.do("DELETE", path+"?purge", "", admin, "If-None-Match: *"), api.RevisionConflict, "exists")
	wantProblem(t, node.do("DELETE", path+"?purge", "", admin, `If-Match: "1"`), api.RevisionConflict, "revision")
	testutil.Equal(t, "deleted policies at first", len(deleted(admin)), 0)
	wantResponse(t, node.do("DELETE", path+"?purge=false", "", admin), 204)
	wantProblem(t, node.do("DELETE", path+"?purge=true", "", other), api.Forbidden, "")
	if list := deleted(admin); len(list) != 1 || list[0].Name != "shop/bill" || list[0].MemoryBytes <= 0 {
		t.Errorf("got the deleted policies %v, want shop/bill", list)
	}
	testutil.Equal(t, "deleted policies that another team sees", len(deleted(other)), 0)
	node.addPolicies(bill)
	wantResponse(t, node.get(usage, admin), 200, `"used":7`)

	for range 2 {
		wantResponse(t, node.do("DELETE", path+"?purge=true", "", admin), 204)
		testutil.Equal(t, "deleted policies after the purge", len(deleted(admin)), 0)
	}
	node.addPolicies(bill)
	wantResponse(t, node.get(usage, admin), 200)
	wantWithout(t, node.get(usage, admin), "acme")
}

func TestAPurgeIncludesWhatTheNodeHasServedFromMemory(t *testing.T) {
	node := newTestNode(t)
	const soft = "{name: bill, mode: soft, sync_interval: 10s, " +
		"limits: [{algorithm: fixed_window, rate: 1000000, per: month, keep: 2}]}"
	node.addPolicies(soft)
	testutil.Eventually(t, "the node decides from memory", func() bool {
		r := node.post("/v1/take", `{"policy":"bill","key":"acme"}`)
		return decodeInto[api.Decision](t, r).Source == api.SourceSoft
	})
	wantResponse(t, node.do("DELETE", "/v1/policies/bill?purge=true", ""), 204)
	node.addPolicies(soft)
	wantResponse(t, node.get("/v1/usage?policy=bill"), 200, `"usage":[]`)
}
