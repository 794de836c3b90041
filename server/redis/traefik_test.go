//go:build check

package redis_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The service ping@internal answers 200, so the test needs no backend.
const traefikRoutes = `
http:
  routers:
    limited: {rule: 'Path("/limited")', middlewares: [limit], service: ping@internal}
    ready: {rule: 'Path("/ready")', service: ping@internal}
  middlewares:
    limit:
      rateLimit: {average: 1, period: 1h, burst: 3, redis: {endpoints: [%q], readTimeout: 1m}}
`

func TestTraefikLimitsRequestsAndRaisesNoWarning(t *testing.T) {
	testutil.NeedProgram(t, "traefik")
	p := startWatchedPort(t)
	routes := t.TempDir() + "/routes.yaml"
	testutil.Must(t, os.WriteFile(routes, fmt.Appendf(nil, traefikRoutes, p.addr), 0o600))
	addr := process.FreeAddr()
	traefik := exec.CommandContext(t.Context(), "traefik", "--entrypoints.web.address="+addr,
		"--providers.file.filename="+routes, "--ping.manualrouting", "--ping.entrypoint=web",
		"--global.checknewversion=false", "--global.sendanonymoususage=false")
	traefik.Stdout, traefik.Stderr = t.Output(), t.Output()
	testutil.Must(t, traefik.Start())
	t.Cleanup(func() { traefik.Wait() })
	status := func(path string) int {
		res, err := http.Get("http://" + addr + path)
		if err != nil {
			return 0
		}
		res.Body.Close()
		return res.StatusCode
	}
	testutil.Eventually(t, "Traefik has loaded its routes", func() bool { return status("/ready") == http.StatusOK })
	var got []int
	for range 5 {
		got = append(got, status("/limited"))
	}
	testutil.Equal(t, "the statuses", fmt.Sprint(got), "[200 200 200 429 429]")
	testutil.Equal(t, "the refusals", p.counts(t), "map[]")
}
