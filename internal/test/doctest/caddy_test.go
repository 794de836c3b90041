//go:build check

package doctest

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheShortCaddyfileLimitsEachAddress(t *testing.T) {
	testutil.NeedProgram(t, "caddy")
	t.Parallel()
	node, dir, addr := startNode(t), t.TempDir(), process.FreeAddr()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		testutil.Equal(t, "the upgrade that the application gets", r.Header.Get("Upgrade"), "")
		w.WriteHeader(http.StatusNoContent)
	}))
	defer app.Close()

	_, port, _ := net.SplitHostPort(addr)
	caddyfile := "{\nadmin off\ndefault_bind 127.0.0.1\n}\n" + strings.NewReplacer(
		":8080", ":"+port, "127.0.0.1:8101", node.HTTPURL(), "127.0.0.1:3000", app.URL, "demo", createPolicy(t, node),
	).Replace(codeBlock(t, "../../../docs/other-languages.md", "caddyfile", "/v1/check/"))
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "Caddyfile"), []byte(caddyfile), 0o600))
	caddy := exec.CommandContext(t.Context(), "caddy", "run")
	caddy.Dir, caddy.Env, caddy.Stderr = dir, []string{"HOME=" + dir}, t.Output()
	testutil.Must(t, caddy.Start())
	t.Cleanup(func() { caddy.Wait() })
	testutil.EventuallyOK(t, "Caddy listens", func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})

	// Neither a new X-Forwarded-For nor a query parameter of the route changes the answer.
	get := func(forwardedFor string) *http.Response {
		header := http.Header{"X-Forwarded-For": {forwardedFor}, "Connection": {"Upgrade"}, "Upgrade": {"h2c"}}
		x := exchange{method: "GET", target: "/?deny_status=403", header: header}
		res, _ := x.send(t, "http://"+addr)
		return res
	}
	testutil.Equal(t, "the first status", get("192.0.2.1").StatusCode, http.StatusNoContent)
	testutil.Equal(t, "the second status", get("192.0.2.2").StatusCode, http.StatusNoContent)
	denial := get("192.0.2.3")
	testutil.Equal(t, "the third status", denial.StatusCode, http.StatusTooManyRequests)
	if denial.Header.Get("Retry-After") == "" {
		t.Errorf("the denial has no Retry-After: %v", denial.Header)
	}
}
