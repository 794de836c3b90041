package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/describe"
)

func TestFailedCheckAffectsReadinessButNotLiveness(t *testing.T) {
	node := newTestNode(t)
	for _, tc := range []struct {
		path   string
		ready  bool
		status int
		body   string
	}{
		{"/readyz", true, 200, "ok\n"},
		{"/readyz?verbose", true, 200, "[+]catalog ok\n[+]shards ok\nreadyz check passed\n"},
		{"/livez", true, 200, "ok\n"},
		{"/readyz", false, 503, "[+]catalog ok\n[-]shards failed: shard 3 has no leader\nreadyz check failed\n"},
		{"/readyz?verbose=1", false, 503, "[+]catalog ok\n[-]shards failed: shard 3 has no leader\nreadyz check failed\n"},
		{"/livez", false, 200, "ok\n"},
	} {
		node.set(func() {
			node.checks[1] = describe.ReadinessCheck{Name: "shards", OK: tc.ready, Detail: "shard 3 has no leader"}
		})
		r := node.do("GET", tc.path, "")
		if r.StatusCode != tc.status || r.body != tc.body {
			t.Errorf("%s, ready %v: got %s %q, want %d %q", tc.path, tc.ready, r.Status, r.body, tc.status, tc.body)
		}
		if (r.StatusCode == 503) != (r.Header.Get("Retry-After") != "") {
			t.Errorf("%s: %s with Retry-After %q, want one only with 503", tc.path, r.Status, r.Header.Get("Retry-After"))
		}
		if h := node.do("HEAD", tc.path, ""); h.StatusCode != tc.status || h.body != "" {
			t.Errorf("HEAD %s: got %s %q, want %d without a body", tc.path, h.Status, h.body, tc.status)
		}
	}
}

func TestANodeWithoutAClusterSaysSo(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.Cluster = func() api.Cluster { return api.Cluster{NodeID: "n1"} } })
	node.set(func() { node.staleView = catalogfsm.New().View() })
	wantProblem(t, node.do("GET", "/v1/policies", ""), api.NoLeader, "n1 is not in a cluster yet; 'rlstore status' says why")
}
