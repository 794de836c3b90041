package edge_test

import (
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/edge"
)

func TestFailOpenDoesNotHideAWrongRoleFromTheProbe(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	token, err := h.admin.CreateToken(t.Context(), api.NewToken{Name: "viewer", Role: api.RoleRead})
	testutil.Must(t, err)
	e := startEdge(t, h.url, edge.Config{FailOpen: []string{"site"}}, client.WithToken(token.Secret))
	e.await(t, "GET /readyz", "this needs the take role")
	e.want(t, "GET /readyz?outage=ok", http.StatusServiceUnavailable)
}

func TestAnEdgeFollowsThePoliciesOfFailOpenWithoutATake(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "edited", five)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	t.Cleanup(func() { log.Close() })
	var l link
	cfg := edge.Config{FailOpen: []string{"late", "edited"}, Logger: slog.New(slog.NewTextHandler(log, nil))}
	e := startEdge(t, h.url, cfg, l.connectTo(strings.TrimPrefix(h.url, "http://")), client.WithTimeout(time.Second))
	for _, warning := range []string{`check its name" policy=late`, `on_unavailable: open" policy=edited`} {
		testutil.Eventually(t, "the log has "+warning, func() bool {
			return strings.Contains(testutil.ReadFile(t, log.Name()), warning)
		})
	}
	e.await(t, "GET /v1/check/late", "unknown-policy")

	for _, name := range cfg.FailOpen {
		h.mustPut(t, name, "{limits: [{rate: 5, per: 1h}], on_unavailable: open}")
	}
	for _, name := range cfg.FailOpen {
		testutil.Eventually(t, "the edge learns "+name, func() bool {
			known := adapter.RemoteOf(e.home).KnownPolicy(name)
			return known != nil && known.OnUnavailable == wire.FailOpen
		})
	}
	l.down.Store(true)
	for _, name := range cfg.FailOpen {
		e.want(t, take(name), http.StatusOK, `"source":"open"`)
		e.await(t, "GET /v1/check/"+name, "Allowed")
	}
}
