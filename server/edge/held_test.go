package edge_test

import (
	"net/http"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestEachNodeAndAnEdgeSayWhatReservationsHold(t *testing.T) {
	t.Parallel()
	nodes := servertest.Start(t, 3, config.Config{})
	_, err := servertest.Client(t, nodes[0]).PutPolicyYAML(t.Context(), "p", []byte("limits: [{rate: 10, per: 24h}]"))
	testutil.Must(t, err)
	sites := []site{startEdge(t, nodes[0].HTTPURL(), edge.Config{}, client.WithToken(""))}
	for _, n := range nodes {
		sites = append(sites, site{url: n.HTTPURL()})
	}
	sites[0].want(t, `POST /v1/reservations {"policy":"p","key":"k","cost":7}`, http.StatusOK)
	for _, s := range sites {
		s.await(t, `POST /v1/peek?held=true {"policy":"p","key":"k"}`, `"held":7`)
		s.await(t, `POST /v1/peek?held=true&after_ms=43200000 {"policy":"p","key":"k"}`, `"remaining":8`)
	}
	sites[0].want(t, `POST /v1/peek?held=true {"policy":"missing","key":"k"}`, http.StatusNotFound)
}
