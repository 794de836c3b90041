//go:build check

package edgeproxy

import (
	"crypto/rand"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// permissive are settings that real sites have, and that let more through than the defaults do.
var permissive = []string{"listen 8080;", `listen 8080; underscores_in_headers on; ignore_invalid_headers off;
	large_client_header_buffers 4 64k; proxy_buffer_size 64k; proxy_buffers 4 64k;`}

func TestAnAbusiveVisitorGainsNothingAndHurtsNobody(t *testing.T) {
	t.Parallel()
	s := startStore(t)
	s.putPolicy(t, "few", abuse.Limit, "")
	app := startApp(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(strings.ToLower(r.URL.Path), "search") { // the most lenient router imaginable
			abuse.Echo(w, r)
		} else {
			http.NotFound(w, r)
		}
	})
	const route = "--proxy-route=/search=few"
	for name, addr := range map[string]string{
		"alone":        s.startEdge(t, app, "ample", route, "--proxy-trust=none").addr,
		"behind nginx": startNginx(t, s.startEdge(t, app, "ample", route, trustNginx).addr, permissive...).addr,
	} {
		for _, row := range abuse.Table {
			t.Run(name+"/"+row.Name, func(t *testing.T) {
				abuse.Route{Site: addr, Path: "/search", KeyHeader: "X-Api-Key"}.Try(t, row)
				if !row.OwnKeys {
					abuse.Route{Site: addr, Path: "/search"}.Try(t, row)
				}
			})
		}
	}
}

func TestAFloodOfOneKeyLeavesTheOthersServed(t *testing.T) {
	s, app := startStore(t), startApp(t, sayOK)
	for policy, more := range map[string]string{"forgets": "", "remembers": "remember_denials: 1s"} {
		t.Run(policy, func(t *testing.T) {
			s.putPolicy(t, policy, abuse.Limit, more)
			// The default timeout makes a check fail if the flood holds it up.
			addr := startNginx(t, s.startEdge(t, app, policy, trustNginx, "--timeout=2s").addr).addr
			var allowed, denied atomic.Int64
			stop := keepSending(200, func(via *http.Transport) {
				switch send(via, http.MethodGet, addr, "/", nil, "X-Api-Key: flood").status {
				case http.StatusOK:
					allowed.Add(1)
				case http.StatusTooManyRequests:
					denied.Add(1)
				}
			})
			defer stop()
			testutil.Eventually(t, "the flood is under way", func() bool { return denied.Load() > 1000 })
			var others, served atomic.Int64
			stopOthers := keepSending(10, func(via *http.Transport) {
				others.Add(1)
				if send(via, http.MethodGet, addr, "/", nil, "X-Api-Key: "+rand.Text()).status == http.StatusOK {
					served.Add(1)
				}
			})
			testutil.Eventually(t, "others have visited", func() bool { return others.Load() >= 300 })
			stopOthers()
			testutil.Between(t, "percent of the others served", 100*served.Load()/others.Load(), 99, 100)
			testutil.Between(t, "requests served to the flood", allowed.Load(), 0, abuse.Limit)
		})
	}
}
