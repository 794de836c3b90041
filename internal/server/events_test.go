package server

import (
	"bufio"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestClusterChangesBecomeEvents(t *testing.T) {
	n1, n2 := "n1", "n2"
	before := api.Cluster{
		Nodes:  []api.ClusterNode{{ID: "n1", Reachable: true}, {ID: "n2", Reachable: true, Draining: true}, {ID: "n3", Reachable: true}},
		Shards: []api.ShardStatus{{ID: 0, Leader: &n1, Term: 1}, {ID: 1, Leader: &n1, Term: 1}, {ID: 2, Leader: &n2, Term: 1}},
	}
	after := api.Cluster{
		Nodes:  []api.ClusterNode{{ID: "n1", Reachable: true, Draining: true}, {ID: "n2", Reachable: true}, {ID: "n4"}},
		Shards: []api.ShardStatus{{ID: 0, Leader: &n2, Term: 2}, {ID: 1, Term: 1}, {ID: 2, Leader: &n2, Term: 1}},
	}
	want := []api.Event{
		{Type: "drain", Node: "n1", Change: "begun"}, {Type: "drain", Node: "n2", Change: "ended"},
		{Type: "member", Node: "n4", Change: "joined"}, {Type: "member", Node: "n3", Change: "removed"},
		{Type: "leader", Shard: &after.Shards[0].ID, Node: "n2", Term: 2}, {Type: "leader", Shard: &after.Shards[1].ID, Term: 1},
	}
	if got := clusterEvents(before, after); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	if got := clusterEvents(before, before); got != nil {
		t.Errorf("without a change there are events: %+v", got)
	}
}

func TestEventStreamReportsPolicyChangesAndEndsWithTheNode(t *testing.T) {
	s, stop := start(t, Config{NodeID: "n1", DataDir: t.TempDir(), BootstrapExpect: 1, Shards: 1})
	stream, err := http.Get(s.HTTPURL() + "/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	in := bufio.NewScanner(stream.Body)
	nextEvent := func() string {
		for in.Scan() {
			if d, ok := strings.CutPrefix(in.Text(), "data: "); ok {
				return d
			}
		}
		return "the end"
	}
	for _, step := range []struct{ method, body, change string }{
		{"PUT", `{"limits":[{"rate":1,"per":"1s"}]}`, "created"},
		{"PUT", `{"limits":[{"rate":2,"per":"1s"}]}`, "edited"},
		{"DELETE", "", "deleted"},
	} {
		status, _ := send(t, s, step.method, "/v1/policies/api", "", step.body)
		if got := nextEvent(); !strings.Contains(got, `"policy":"api","change":"`+step.change+`"`) {
			t.Fatalf("%s returned %d, then got the event %q; want %s", step.method, status, got, step.change)
		}
	}
	// Nothing is missed, however fast the changes follow each other.
	for _, e := range []string{api.EnforcementShadow, api.EnforcementEnforce} {
		send(t, s, "PUT", "/v1/cluster/enforcement", "", `{"enforcement":"`+e+`"}`)
	}
	for _, e := range []string{api.EnforcementShadow, api.EnforcementEnforce} {
		if got := nextEvent(); !strings.Contains(got, `"change":"`+e+`"`) {
			t.Errorf("got %q, want %s", got, e)
		}
	}
	begun := time.Now()
	if err := stop(); err != nil {
		t.Error(err)
	}
	for in.Scan() { // until the stream ends
	}
	if took := time.Since(begun); took >= finishTimeout {
		t.Errorf("stopping took %v, want less than %v", took, finishTimeout)
	}
}
