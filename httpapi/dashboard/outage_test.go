package dashboard_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/servertest"
)

const outageHeadline = "Limits aren't enforced as usual"

// clusterWithout returns three nodes and two shards. n1 leads all but the leaderless ones.
func clusterWithout(leaderless ...uint32) api.Cluster {
	c := api.Cluster{NodeID: "n1", SlotMap: api.EvenSlotMap(2), Enforcement: api.EnforcementEnforce}
	var members []api.MemberStatus
	for _, id := range []string{"n1", "n2", "n3"} {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: id, HTTP: "http://" + id + ".invalid", Reachable: true})
		members = append(members, api.MemberStatus{ID: id, Voter: true})
	}
	for id := range uint32(3) {
		s := api.ShardStatus{ID: id, Members: members}
		if !slices.Contains(leaderless, id) {
			s.Leader = new("n1")
		}
		c.Shards = append(c.Shards, s)
	}
	return c
}

func openPolicy(name string) api.Policy {
	return api.Policy{Name: name, OnUnavailable: api.FailOpen, Enforcement: api.EnforcementEnforce}
}

// pageOf returns the HTML of a page for this status and these policies.
func pageOf(t *testing.T, path string, c api.Cluster, policies ...api.Policy) string {
	t.Helper()
	responses := map[string]any{
		"/v1/cluster": c, "/v1/traffic": steadyTraffic(), "/v1/policies": api.PolicyList{Policies: policies},
	}
	for _, p := range policies {
		responses["/v1/policies/"+p.Name] = p
	}
	w := httptest.NewRecorder()
	dashboardOf(responses).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
	testutil.Equal(t, "the status of "+path, w.Code, http.StatusOK)
	return w.Body.String()
}

func TestPagesSayWhatRealTakesDoInAnOutage(t *testing.T) {
	t.Parallel()
	f, stopMajority := startStoppable(t)
	text := func(path string) string {
		_, page := f.send("GET "+path, "")
		return textOf(page)
	}
	testutil.Eventually(t, "the cluster forms", func() bool { return strings.Contains(text("/ui/"), "is healthy") })
	f.Client = servertest.Client(t, f.nodes[0])
	var names []string
	for _, mode := range []string{"strict", "leased", "soft"} {
		for _, rule := range []string{"open", "local", "closed"} {
			for _, enforcement := range []string{"enforce", "shadow"} {
				if rule == "open" && enforcement == "shadow" { // the overview names only maxRows policies that fail open
					continue
				}
				name := mode + "-" + rule + "-" + enforcement
				const doc = "{limits: [{rate: 1000, per: 1s}], mode: %s, on_unavailable: %s, enforcement: %s}"
				f.put(name, fmt.Sprintf(doc, mode, rule, enforcement))
				names = append(names, name)
			}
		}
	}
	f.put("overage", "{limits: [{rate: 9, per: month, keep: 1, overage: true}], on_unavailable: closed}")
	f.put("each-shadow", "{limits: [{rate: 9, per: 1s, enforcement: shadow}], on_unavailable: closed}")
	names = append(names, "overage", "each-shadow")
	testutil.Eventually(t, "n1 has the policies, and no outage", func() bool {
		page := text("/ui/")
		return strings.Contains(page, names[len(names)-1]) && !strings.Contains(page, outageHeadline)
	})
	stopMajority()
	testutil.Eventually(t, "the outage appears", func() bool {
		return strings.Contains(text("/ui/"), "no shard can process takes")
	})
	testutil.Eventually(t, "no shard is in place", func() bool {
		return !strings.Contains(text("/ui/cluster"), "in place")
	})

	bySource := map[string]string{"open": "open", "local": "locally", "soft": "locally", "": "closed"}
	for _, name := range names {
		_, body := f.send("POST /v1/take", `{"policy":"`+name+`","key":"k"}`, "Content-Type", api.MediaJSON)
		var take struct{ Source string }
		testutil.Must(t, json.Unmarshal([]byte(body), &take))
		want := bySource[take.Source]
		for path, pattern := range map[string]string{
			"/ui/":                 `%s: [^.]*%s\b`,
			"/ui/policies/" + name: `%s: %s\b`,
			"/ui/policies":         `%[2]s (shadow, not enforced )?\w+ %[1]s`,
		} {
			page := text(path)
			if want == "" || !regexp.MustCompile(fmt.Sprintf(pattern, want, name)).MatchString(page) {
				t.Errorf("a take of %s returned %s, but %s says:\n%s", name, body, path, page)
			}
		}
	}
}

func TestOnlyAffectedPoliciesHaveAFallback(t *testing.T) {
	slots, err := api.EvenSlotMap(2).Table()
	testutil.Must(t, err)
	home := slots[api.Slot("api")]
	other := 3 - home
	pool := []api.Limit{{Rate: 1, Per: day}}
	const open, partial = "Failing open: api. Takes are allowed without a limit.", "1 of 2 shards can't process takes"
	for name, tc := range map[string]struct {
		leaderless []uint32
		change     func(*api.Cluster, *api.Policy)
		want       []string // nil if there must be no notice
	}{
		"a healthy cluster": {},
		"only the catalog":  {leaderless: []uint32{0}},
		"one shard":         {leaderless: []uint32{1}, want: []string{partial, open, "A client can override"}},
		"all shards":        {leaderless: []uint32{1, 2}, want: []string{"As seen from n1, no shard can", open}},
		"a shard without slots": {
			leaderless: []uint32{2}, change: func(c *api.Cluster, _ *api.Policy) { c.SlotMap = api.EvenSlotMap(1) },
		},
		"a leader that doesn't respond": {
			change: func(c *api.Cluster, _ *api.Policy) { c.Shards[1].Leader, c.Nodes[1].Reachable = new("n2"), false },
			want:   []string{partial, open},
		},
		"a leader with a full disk": {
			change: func(c *api.Cluster, _ *api.Policy) { c.Shards[1].Leader, c.Nodes[1].DiskSize = new("n2"), 1<<30 },
			want:   []string{partial, open},
		},
		"a pool in the stopped shard": {
			[]uint32{home}, func(_ *api.Cluster, p *api.Policy) { p.Pool = pool }, []string{open},
		},
		"a pool in another shard": {[]uint32{other}, func(_ *api.Cluster, p *api.Policy) { p.Pool = pool }, nil},
		"a policy that is off":    {[]uint32{1}, func(_ *api.Cluster, p *api.Policy) { p.Enforcement = "off" }, nil},
		"a cluster that is off":   {[]uint32{1}, func(c *api.Cluster, _ *api.Policy) { c.Enforcement = "off" }, nil},
		"local in a cluster in shadow mode": {
			[]uint32{1}, func(c *api.Cluster, p *api.Policy) { c.Enforcement, p.OnUnavailable = "shadow", "local" },
			[]string{open},
		},
		"a time limit": {
			[]uint32{1}, func(_ *api.Cluster, p *api.Policy) { p.OnUnavailableFor = day },
			[]string{"Failing open: api (for the first 24h, then closed). Takes are unlimited until then, and fail"},
		},
		"soft, which ignores the time limit": {
			[]uint32{1}, func(_ *api.Cluster, p *api.Policy) { p.Mode, p.OnUnavailableFor = api.ModeSoft, day },
			[]string{"Limiting locally: api."},
		},
		"leases": {
			[]uint32{1}, func(_ *api.Cluster, p *api.Policy) { p.Mode = api.ModeLeased },
			[]string{"Failing open: api (once leases run out)."},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, p := clusterWithout(tc.leaderless...), openPolicy("api")
			if tc.change != nil {
				tc.change(&c, &p)
			}
			for _, path := range []string{"/ui/", "/ui/policies/api"} {
				page := textOf(pageOf(t, path, c, p))
				testutil.Equal(t, "a notice in "+page, strings.Contains(page, outageHeadline), tc.want != nil)
				testutil.Contains(t, path, page, tc.want...)
			}
		})
	}
}

func TestARedactedStatusIsEnoughToShowAnOutage(t *testing.T) {
	for _, leaderless := range [][]uint32{nil, {1}} {
		c := clusterWithout(leaderless...)
		c.Redacted = true
		for i := range c.Shards {
			c.Shards[i].Members = nil
		}
		page := textOf(pageOf(t, "/ui/policies/api", c, openPolicy("api")))
		testutil.Equal(t, "a notice in "+page, strings.Contains(page, "Failing open: api"), leaderless != nil)
	}
}

func TestTheOutageNoticeNamesTheBusiestOfManyPolicies(t *testing.T) {
	var policies []api.Policy
	for i := range 1000 {
		policies = append(policies, openPolicy(fmt.Sprintf("a%03d", i)))
	}
	page := textOf(pageOf(t, "/ui/", clusterWithout(1), append(policies, openPolicy("api"))...))
	testutil.Contains(t, "the overview", page, "Failing open: api, a000, ", "a008 and 991 more.")
}

func TestPoliciesThatHadTrafficStayFirstWhileTheirTakesFail(t *testing.T) {
	responses := map[string]any{"/v1/cluster": clusterWithout(1, 2)}
	var policies []api.Policy
	for i := range 250 {
		p := api.Policy{Name: fmt.Sprintf("p%03d", i), OnUnavailable: api.FailClosed}
		policies = append(policies, p)
		responses["/v1/policies/"+p.Name] = p
	}
	traffic := steadyTraffic()
	traffic.Policies = map[string]api.PolicyTraffic{"p001": {}, "p100": {}, "p249": {}}
	pages := dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := responses[r.URL.Path]
		switch query := r.URL.Query(); {
		case query.Get("include") == "totals":
			response = api.Traffic{Totals: map[string]uint64{"p001": 0, "p100": 5, "p249": 9000}}
		case r.URL.Path == "/v1/traffic":
			response = traffic
		case r.URL.Path == "/v1/policies" && query.Has("limit"):
			response = api.PolicyList{Policies: policies[:20], After: "p019", Total: 250}
		case r.URL.Path == "/v1/policies":
			response = api.PolicyList{Policies: policies}
		}
		json.NewEncoder(w).Encode(response)
	}))
	w := httptest.NewRecorder()
	pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/ui/", nil))
	wantInOrder(t, textOf(w.Body.String()),
		"Failing closed: p249, p100, p000, p001", "Busiest policies", "p249", "p100", "p000")
}

func TestAShardWithoutALeaderIsNotInPlace(t *testing.T) {
	c := clusterWithout(0, 2)
	c.Shards[2].MovingTo = []string{"n3"}
	page := textOf(pageOf(t, "/ui/cluster", c))
	wantInOrder(t, page, "catalog no leader", "1 in place", "2 no leader being added to n3")
}

func TestANodesAddressStaysText(t *testing.T) {
	c := clusterWithout()
	c.Nodes[1].HTTP = "javascript:alert(1)"
	c.Nodes[2].ID = "<i>n3"
	page := pageOf(t, `/ui/?period="><i>`, c)
	testutil.Contains(t, "the links", page, `href="http://n3.invalid/ui/?period=`)
	wantWithout(t, page, "javascript:", "<i>")
}
