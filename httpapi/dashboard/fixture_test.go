package dashboard_test

import (
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

const rootToken = `a;root"token-with-odd-characters`

// fixture is a cluster that requires tokens. It has denied user:42 in shop/api, and secret:7 in bank/api, twice each.
type fixture struct {
	t *testing.T
	*client.Client
	nodes []*server.Server
}

func newFixture(t *testing.T, nodes int, cfg config.Config) *fixture {
	t.Parallel()
	cfg.RootTokenFile = filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(cfg.RootTokenFile, []byte(rootToken), 0o600))
	f := &fixture{t: t, nodes: servertest.Start(t, nodes, cfg)}
	f.Client = servertest.Client(t, f.nodes[0], client.WithToken(rootToken))
	for policy, key := range map[string]string{"shop/api": "user:42", "bank/api": "secret:7"} {
		_, err := f.PutPolicyYAML(t.Context(), policy, []byte("limits: [{name: daily, rate: 3, per: 24h}]"))
		testutil.Must(t, err)
		for range 5 {
			_, err := f.Take(t.Context(), policy, key, 1)
			testutil.Must(t, err)
		}
	}
	return f
}

func (f *fixture) token(role api.Role, namespaces ...string) string {
	created, err := f.CreateToken(f.t.Context(), api.NewToken{Name: string(role), Role: role, Namespaces: namespaces})
	testutil.Must(f.t, err)
	return created.Secret
}

// send sends a request such as "GET /ui/", and doesn't follow redirects.
func (f *fixture) send(request, form string, header ...string) (*http.Response, string) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, f.nodes[0].HTTPURL()+path, strings.NewReader(form))
	testutil.Must(f.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Host = req.Header.Get("Host")
	resp, err := http.DefaultTransport.RoundTrip(req)
	testutil.Must(f.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testutil.Must(f.t, err)
	return resp, string(body)
}

func (f *fixture) login(token string) (cookie string) {
	resp, _ := f.send("POST /ui/login", "token="+url.QueryEscape(token))
	cookie, _, _ = strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	return cookie
}
