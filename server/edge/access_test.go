package edge_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/server/edge"
)

const (
	five        = "limits: [{rate: 1, per: 1h, burst: 5}]\n"
	callerToken = "the-token-of-the-edge's-callers"
)

func TestAnEdgeEditsNothingEvenWithTheRootToken(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "p", five)
	e := startEdge(t, h.url, edge.Config{})
	e.want(t, take("p"), http.StatusOK, `"remaining":4`)
	for _, r := range httpapi.Routes {
		if !slices.Contains([]api.Role{api.RoleTake, api.RoleTakeOrRead, api.RoleNone, api.RoleMetrics}, r.Role) {
			path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(r.Path, "p")
			e.want(t, r.Method+" "+path+` {"policy":"p","key":"k"}`, http.StatusNotFound, "on an edge")
		}
	}
	// A binary batch could contain resets.
	binary := e.send(t, "POST /v1/take/batch x", "Content-Type: "+api.MediaBatch)
	testutil.Equal(t, "the status of a binary batch", binary.status, http.StatusUnsupportedMediaType)
	c, err := client.New([]string{e.url})
	testutil.Must(t, err)
	defer c.Close()
	if err := c.Reset(t.Context(), "p", "k"); err == nil {
		t.Error("the Go client has reset a bucket through an edge")
	}
	h.want(t, take("p"), http.StatusOK, `"remaining":3`)

	const throttle = "CL.THROTTLE k 4 1 3600"
	testutil.Contains(t, "before DEL", e.command(t.Context(), throttle), "[0 5 4 ")
	testutil.Contains(t, "DEL", e.command(t.Context(), "DEL k"), "can't reset")
	testutil.Contains(t, "after DEL", e.command(t.Context(), throttle), "[0 5 3 ")
}

func TestCallersHaveTheRightsOfTheEdgesToken(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	h.mustPut(t, "ours/p", five)
	h.mustPut(t, "theirs/p", five)
	token, err := h.admin.CreateToken(t.Context(),
		api.NewToken{Name: "edge", Role: api.RoleTake, Namespaces: []string{"ours"}})
	testutil.Must(t, err)
	e := startEdge(t, h.url, edge.Config{}, client.WithToken(token.Secret))
	e.token = rootToken // it must not reach home
	e.want(t, take("ours/p"), http.StatusOK)
	e.want(t, "GET /v1/check/ours/p", http.StatusOK)
	e.want(t, take("theirs/p"), http.StatusForbidden, "the edge's own access token", `"outcome":"not_applied"`)
	e.want(t, "GET /v1/check/theirs/p", http.StatusForbidden, "the edge's own access token")
	testutil.Contains(t, "RL.TAKE", e.command(t.Context(), "RL.TAKE theirs/p k"), "the edge's own access token")
	h.want(t, take("theirs/p"), http.StatusOK, `"remaining":4`)

	testutil.Must(t, h.admin.RevokeToken(t.Context(), "edge"))
	e.await(t, take("ours/p"), "the edge's own access token")
	for _, policy := range []string{"ours/p", "ours/unseen"} {
		e.want(t, "GET /v1/check/"+policy, http.StatusUnauthorized, "The cluster rejects the edge's own access token.")
	}
	testutil.Contains(t, "RL.TAKE", e.command(t.Context(), "RL.TAKE ours/p k"),
		"ERR unauthorized the cluster rejects the edge's own access token")
}

func TestAnIdleEdgeIsReadyOnlyWhileItsTokenWorks(t *testing.T) {
	t.Parallel()
	h, file := startHome(t), filepath.Join(t.TempDir(), "token")
	use := func(name string, role api.Role) {
		token, err := h.admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: role})
		testutil.Must(t, err)
		testutil.Must(t, os.WriteFile(file, []byte(token.Secret), 0o600))
	}
	use("reader", api.RoleRead)
	e := startEdge(t, h.url, edge.Config{}, client.WithToken(""), client.WithTokenFile(file))
	e.await(t, "GET /readyz", "this needs the take role")

	use("first", api.RoleTake)
	testutil.Must(t, h.admin.RevokeToken(t.Context(), "reader"))
	e.await(t, "GET /readyz?verbose", "check passed")
	testutil.Must(t, h.admin.RevokeToken(t.Context(), "first"))
	e.await(t, "GET /readyz", "its access token was rejected")
	e.want(t, "GET /readyz", http.StatusServiceUnavailable)
	use("second", api.RoleTake)
	e.await(t, "GET /readyz?verbose", "check passed")
}

func TestCallersNeedTheirTokenAndTLS(t *testing.T) {
	t.Parallel()
	h, dir := startHome(t), t.TempDir()
	h.mustPut(t, "p", five)
	testutil.Must(t, certs.CreateCA(dir))
	testutil.Must(t, certs.CreateNode(dir, "e", "rlstore", []string{"127.0.0.1"}))
	tokenFile := filepath.Join(dir, "callers")
	testutil.Must(t, os.WriteFile(tokenFile, []byte(testutil.UTF16(callerToken)), 0o600))
	hashes, err := access.ReadTokens("", tokenFile, textfile.Decode)
	testutil.Must(t, err)
	cfg := edge.Config{CertsDir: filepath.Join(dir, "e"), CallerTokenFile: tokenFile, CallerTokens: hashes}
	e := startEdge(t, h.url, cfg)
	e.token = callerToken
	if resp, err := http.Get(e.url + "/livez"); err == nil {
		resp.Body.Close()
		testutil.Equal(t, "the status without TLS", resp.StatusCode, http.StatusBadRequest)
	}
	e.url, e.tls = strings.Replace(e.url, "http", "https", 1), &tls.Config{RootCAs: x509.NewCertPool()}
	e.tls.RootCAs.AppendCertsFromPEM([]byte(testutil.ReadFile(t, filepath.Join(dir, "ca", "ca.crt"))))

	for _, c := range []struct {
		token  string
		status int
		reply  string
	}{
		{"", http.StatusUnauthorized, "NOAUTH"},
		{rootToken, http.StatusUnauthorized, "WRONGPASS"},
		{callerToken, http.StatusOK, "[1 5 3 "},
	} {
		e.token = c.token
		for _, request := range []string{take("p"), "GET /v1/check/p", "GET /metrics"} {
			e.want(t, request, c.status)
		}
		if c.status != http.StatusOK {
			e.want(t, take("p"), c.status, "--caller-token-file")
			e.want(t, "GET /v1/check/p", c.status, "The proxy needs the edge's caller token")
		}
		testutil.Contains(t, "RL.TAKE", e.command(t.Context(), "RL.TAKE p k"), c.reply)
		e.want(t, "GET /livez", http.StatusOK)
	}
	e.token = ""
	e.want(t, "GET /readyz", http.StatusOK)
}

func TestAwayFromLoopbackAnEdgeNeedsCertificatesAndAToken(t *testing.T) {
	const local, all = "127.0.0.1:8201", ":8201"
	for _, c := range []struct {
		edge.Config
		rejection string
	}{
		{edge.Config{HTTPAddr: local, RedisAddr: "[::1]:6379"}, ""},
		{edge.Config{HTTPAddr: all, Insecure: true}, ""},
		{edge.Config{HTTPAddr: all, CertsDir: "certs", CallerTokens: make([][32]byte, 1)}, ""},
		{edge.Config{HTTPAddr: all}, "--http-addr: other machines"},
		{edge.Config{HTTPAddr: all, CertsDir: "certs"}, "--caller-token-file"},
		{edge.Config{HTTPAddr: all, CallerTokens: make([][32]byte, 1)}, "--certs-dir"},
		{edge.Config{HTTPAddr: local, RedisAddr: all}, "--redis-addr: other machines"},
		{edge.Config{HTTPAddr: "8201"}, "is not host:port"},
	} {
		err := c.Validate()
		if (err == nil) != (c.rejection == "") || err != nil && !strings.Contains(err.Error(), c.rejection) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAnEdgeSaysWhichAddressIsInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer l.Close()
	c, err := client.New([]string{"http://" + l.Addr().String()})
	testutil.Must(t, err)
	defer c.Close()
	for name, cfg := range map[string]edge.Config{
		"http":  {HTTPAddr: l.Addr().String()},
		"redis": {HTTPAddr: "127.0.0.1:0", RedisAddr: l.Addr().String()},
	} {
		cfg.Logger = slog.New(slog.DiscardHandler)
		testutil.Contains(t, "the error", fmt.Sprint(edge.Run(t.Context(), cfg, c)),
			"is in use by another process; stop it or set --"+name+"-addr")
	}
}
