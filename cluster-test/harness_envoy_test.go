package clustertest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	someTrace = "4bf92f3577b34da6a3ce929d0e0e4736"
	someSpan  = "00f067aa0ba902b7"
)

// useRatelimit makes a node run Envoy's service with a limit of 100 per user, and returns its HTTP address.
func useRatelimit(t *testing.T, n *node) string {
	dir, addr := t.TempDir(), process.FreeAddr()
	const config = "{domain: shop, descriptors: [{key: user, rate_limit: {unit: year, requests_per_unit: 100}}]}"
	testutil.Must(t, os.WriteFile(dir+"/shop.yaml", []byte(config), 0o600))
	n.Args[0] = "ratelimit"
	n.Env = append(n.Env, "RUNTIME_ROOT="+dir, "RUNTIME_APPDIRECTORY=.")
	n.Env = append(n.Env, "PORT="+port(addr), "GRPC_PORT=0", "DEBUG_PORT=0")
	return addr
}

// startRatelimit runs the service without any flags.
func startRatelimit(t *testing.T, env ...string) (*node, string) {
	n := newNode(t, t.TempDir(), "ratelimit")
	n.Args, n.Env = n.Args[:1], append([]string{"KUBERNETES_SERVICE_HOST="}, env...)
	addr := useRatelimit(t, n)
	n.start(t)
	return n, addr
}

// hit asks the service at addr whether a user may make this many requests.
func hit(addr, user string, hits int) (allowed bool, err error) {
	const format = `{"domain": "shop", "descriptors": [{"hits_addend": %d, "entries": [{"key": "user", "value": %q}]}]}`
	body := fmt.Sprintf(format, hits, user)
	req, _ := http.NewRequest(http.MethodPost, "http://"+addr+"/json", strings.NewReader(body))
	req.Header.Set("Traceparent", "00-"+someTrace+"-"+someSpan+"-01")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusBadRequest {
		return false, errors.New(resp.Header.Get("Rlstore-Error"))
	}
	return resp.StatusCode == http.StatusOK, nil
}

func wantHit(t *testing.T, addr string, hits int, want bool) {
	t.Helper()
	testutil.EventuallyOK(t, "the service responds", func() error { _, err := hit(addr, "ann", 0); return err })
	if allowed, err := hit(addr, "ann", hits); err != nil || allowed != want {
		t.Fatalf("%d hits: allowed is %v (%v), want %v", hits, allowed, err, want)
	}
}
