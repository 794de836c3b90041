package main

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/server"
	"github.com/rlstore/rlstore/internal/server/servertest"
)

func TestPolicyDeleteWarnsAboutAnonymousTakes(t *testing.T) {
	t.Parallel()
	node := servertest.Start(t, 1, server.Config{Shards: 1})[0]
	a, _, stderr := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": node.HTTPURL(), "RLSTORE_TIMEOUT": "2m"})
	a.stdin = strings.NewReader("{name: api, limits: [{rate: 5, per: 1s}], " +
		"anonymous: {limits: [{rate: 5, per: 1s}], pool: [{rate: 50, per: 1s}]}}")
	for _, line := range []string{"policy apply -f -", "take api visitor --anonymous", "policy delete api"} {
		a.run(strings.Fields(line))
	}
	if want := "It is in use: visitor took tokens"; !strings.Contains(stderr.String(), want) {
		t.Errorf("got %q, want it to contain %q", stderr, want)
	}
}
