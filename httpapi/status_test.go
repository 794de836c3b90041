package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestFailedCheckAffectsReadinessButNotLiveness(t *testing.T) {
	node := newTestNode(t)
	const failed = "[+]catalog ok\n[-]shards failed: shard 3 has no leader\nreadyz check failed\n"
	for _, tc := range []struct {
		path   string
		ready  bool
		status int
		body   string
	}{
		{"/readyz", true, 200, "ok\n"},
		{"/readyz?verbose", true, 200, "[+]catalog ok\n[+]shards ok\nreadyz check passed\n"},
		{"/livez", true, 200, "ok\n"},
		{"/readyz", false, 503, failed},
		{"/readyz?verbose=1", false, 503, failed},
		{"/livez", false, 200, "ok\n"},
	} {
		node.set(func() {
			node.checks[1] = api.ReadinessCheck{Name: "shards", OK: tc.ready, Detail: "shard 3 has no leader"}
		})
		r := node.get(tc.path)
		wantResponse(t, r, tc.status)
		testutil.Equal(t, tc.path, r.body, tc.body)
		testutil.Equal(t, tc.path+" has Retry-After", r.Header.Get("Retry-After") != "", tc.status == 503)
		wantResponse(t, node.do("HEAD", tc.path, ""), tc.status)
	}
}

func TestANodeWithoutAClusterSaysSo(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.Cluster = func() api.Cluster { return api.Cluster{NodeID: "n1"} } })
	node.set(func() { node.staleView = catalogfsm.New().View() })
	wantProblem(t, node.get("/v1/policies"), api.NoLeader, "n1 is not in a cluster yet; 'rlstore status' says why")
}

func TestClientsSeeOnlyWhereTheLeadersAre(t *testing.T) {
	n1 := "n1"
	node := newAuthNode(t, func(c *Config) {
		c.Cluster = func() api.Cluster {
			return api.Cluster{
				Nodes: []api.ClusterNode{{
					ID: n1, HTTP: "http://n1", Reachable: true, Raft: "secret",
					Version: "secret", Warnings: []string{"secret"}, Problem: "secret",
				}},
				Shards:  []api.ShardStatus{{Leader: &n1, Term: 2, Members: []api.MemberStatus{{ID: "secret"}}}},
				Waiting: []api.MemberRequest{{ID: "secret"}}, Enforcement: api.EnforcementShadow,
			}
		}
	})
	for who, token := range map[string]string{
		"root": rootAuth, "read": node.createToken("reader", api.RoleRead),
		"take": node.createToken("taker", api.RoleTake), "tenant": node.createToken("tenant", api.RoleAdmin, "team"),
	} {
		secrets := 6
		if who == "take" || who == "tenant" {
			secrets = 0
		}
		r := node.get("/v1/cluster", token)
		wantFields(t, r, 200, `{"nodes":[{"http":"http://n1"}],"shards":[{"leader":"n1","term":2}]}`)
		testutil.Equal(t, "secrets shown to "+who, strings.Count(r.body, "secret"), secrets)
		testutil.Equal(t, "the enforcement shown to "+who, strings.Contains(r.body, `"shadow"`), who != "take")
	}
}
