package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestRejectionsAreCountedWhileAuthIsOff(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(teamPolicies)
	taker := node.createToken("taker", api.RoleTake)
	tenant := node.createToken("tenant", api.RoleTake, "team")
	admin := node.createToken("boss", api.RoleAdmin)
	for _, h := range []string{"X-A: b", taker, tenant, admin, "Authorization: Bearer rls_wrong"} {
		for range 2 {
			wantResponse(t, node.post("/v1/take", `{"policy":"other/api","key":"k"}`, h), 200)
		}
	}
	node.do("GET", "/v1/policies", "", taker)
	got := node.do("GET", "/v1/auth", "", admin).body
	for _, want := range []string{
		`"enabled":false`,
		`{"address":"127.0.0.1","needs":"take","reason":"no token","requests":2,`,
		`{"address":"127.0.0.1","needs":"take","reason":"unknown token","requests":2,`,
		`{"token":"tenant","address":"127.0.0.1","needs":"take","reason":"outside its namespaces","requests":2,`,
		`{"token":"taker","address":"127.0.0.1","needs":"read","reason":"role take","requests":1,`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s does not contain %s", got, want)
		}
	}
	if strings.Count(got, `"needs"`) != 4 {
		t.Errorf("got %s, want exactly 4 callers", got)
	}
}

func TestAStreamOfEventsIsOneRejectedRequest(t *testing.T) {
	feed := NewFeed()
	node := newTestNode(t, func(c *Config) { c.Events = feed })
	ended := make(chan string)
	go func() { ended <- node.do("GET", "/v1/events?past", "").body }()
	node.awaitStream()
	for i := range 3 {
		feed.Add(api.Event{Type: api.EventMember, Node: fmt.Sprint(i)})
	}
	feed.Close()
	<-ended
	if list := node.service.rejections.recent(); len(list) != 1 || list[0].Requests != 1 {
		t.Errorf("got the rejections %+v, want a single request", list)
	}
}

func TestRejectedCallersAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	r := newRejections(func() time.Time { return now })
	for i := range 2 * maxRejections {
		r.add(&request{address: fmt.Sprint(i), route: noRoute, rejectReason: "no token"})
	}
	if list := r.recent(); len(list) != maxRejections || list[0].Address != fmt.Sprint(2*maxRejections-1) {
		t.Errorf("got %d callers, starting with %+v; want the newest %d", len(list), list[0], maxRejections)
	}
	now = now.Add(rejectionRetention)
	if list := r.recent(); len(list) != 0 {
		t.Errorf("after an hour: got %+v, want none", list)
	}
}
