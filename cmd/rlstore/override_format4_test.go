package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
)

func TestWarningsStayTrueBeforeTheUpgradeIsFinalized(t *testing.T) {
	t.Parallel()
	node, err := memnode.New(memnode.Config{Shards: 1, Format: 4, Now: time.Now})
	testutil.Must(t, err)
	store := httpapi.New(httpapi.Config{
		Limiter: limiter.New(limiter.Config{Catalog: node, Shards: node}), Catalog: node, Cluster: node.Cluster,
		Guard: guard.New(node, nil), Now: time.Now, Metrics: prometheus.NewRegistry(),
	})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" { // the node has no address of its own
			io.WriteString(w, `{"node_id":"n1","format":{"active":4}}`)
			return
		}
		store.ServeHTTP(w, r)
	}))
	defer s.Close()
	const set = "override set api acme "
	for _, step := range []struct{ command, wantStderr string }{
		{"apply -f -", `^$`},
		{set + "--plan pro --starts-on 17", `^$`},
		{set + "--plan free --ttl 14d", `^$`},
		{set + "--action deny --ttl 1h", `^warning: this replaces what acme had: plan free \(ends in 14d\)\n$`},
		{set + "--plan free", `had: deny \(ends in .*\n.* no longer start on day 17; to keep that day, add --starts-on 17`},
		{set + "--plan pro --ttl 1h --then free", `then needs format 5`},
		{set + "--action deny", `^warning: acme loses its plan free; `},
	} {
		a, _, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": s.URL, "RLSTORE_TIMEOUT": "1m"})
		a.Stdin = strings.NewReader("{name: api, limits: [{algorithm: fixed_window, rate: 5, per: month}], plans: {free: [], pro: []}}")
		a.Run(newRoot(a), strings.Fields("policy "+step.command))
		if !regexp.MustCompile(step.wantStderr).MatchString(stderr.String()) {
			t.Errorf("%s printed %q, want a match for %q", step.command, stderr, step.wantStderr)
		}
	}
}
