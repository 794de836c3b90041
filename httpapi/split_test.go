package httpapi

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOneSettingLeavesTheOtherAlone(t *testing.T) {
	const media = "Content-Type: " + api.MediaJSON
	node := newTestNode(t)
	for _, step := range [][2]string{
		{`{"bucket_memory":"2GiB"}`, `{"bucket_memory":"2GiB","replication_factor":"all","auto_repair":"off"}`},
		{`{"replication_factor":"all"}`, `{"bucket_memory":"2GiB","replication_factor":"all","auto_repair":"off"}`},
		{`{"replication_factor":5}`, `{"bucket_memory":"2GiB","replication_factor":"5","auto_repair":"off"}`},
		{`{"bucket_memory":"3GiB"}`, `{"bucket_memory":"3GiB","replication_factor":"5","auto_repair":"off"}`},
	} {
		wantResponse(t, node.do("PUT", "/v1/cluster/settings", step[0], media), 200, step[1])
		wantResponse(t, node.get("/v1/cluster/settings"), 200, step[1])
	}
	for _, bad := range []string{`""`, `4`, `3.5`, `[3]`, `true`, `null`, `3,"bucket_memory":"0B"`} {
		got := node.do("PUT", "/v1/cluster/settings", `{"replication_factor":`+bad+`}`, media)
		wantProblem(t, got, api.InvalidRequest, "")
	}
}

func TestSplitRefusesBadRequests(t *testing.T) {
	node := newTestNode(t)
	for body, detail := range map[string]string{
		`{}`: "either", `{"to":4,"key":"k"}`: "either", `{"to":65}`: "1 to 64", `{"to":-1}`: "1 to 64",
		`{"to":"4"}`: "whole number", `{"to":4,"policy":"api"}`: "together with 'key'", `{"to":1}`: "don't merge",
	} {
		wantProblem(t, node.post("/v1/cluster/split", body), api.InvalidRequest, detail)
	}
	wantProblem(t, node.post("/v1/cluster/split", `{"key":"k","policy":"nope"}`), api.UnknownPolicy, "nope")
}

func TestRoutingInfoHidesHotKeysAndPlacement(t *testing.T) {
	load := api.Load{Overloads: []api.Overload{{Shard: 1, Key: "secret"}}}
	text, err := json.Marshal(routingInfo(&api.Cluster{
		Nodes:  []api.ClusterNode{{ID: "n1", Zone: "secret", Load: load}},
		Shards: []api.ShardStatus{{MovingTo: []string{"secret"}}},
	}))
	testutil.Must(t, err)
	if strings.Contains(string(text), "secret") {
		t.Errorf("a limited token sees %s", text)
	}
}
