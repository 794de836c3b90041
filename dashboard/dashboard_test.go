package dashboard_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/servertest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const root = `a;root"token-with-odd-characters`

// world is a cluster that requires tokens. It has denied user:42 in shop/api, and secret:7 in bank/api, twice each.
type world struct {
	t *testing.T
	*client.Client
	nodes []*server.Server
}

func newWorld(t *testing.T, nodes int, cfg server.Config) *world {
	t.Parallel()
	cfg.RootTokenFile = filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(cfg.RootTokenFile, []byte(root), 0o600))
	w := &world{t: t, nodes: servertest.Start(t, nodes, cfg)}
	w.Client = servertest.Client(t, w.nodes[0], client.WithToken(root))
	for policy, key := range map[string]string{"shop/api": "user:42", "bank/api": "secret:7"} {
		_, err := w.PutPolicyYAML(t.Context(), policy, []byte("limits: [{name: daily, rate: 3, per: 24h}]"))
		must(t, err)
		for range 5 {
			_, err := w.Take(t.Context(), policy, key, 1)
			must(t, err)
		}
	}
	return w
}

func (w *world) token(role api.Role, namespaces ...string) string {
	created, err := w.CreateToken(w.t.Context(), api.NewToken{Name: string(role), Role: role, Namespaces: namespaces})
	must(w.t, err)
	return created.Secret
}

// send sends a request such as "GET /ui/", and doesn't follow redirects.
func (w *world) send(request, form string, header ...string) (*http.Response, string) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, w.nodes[0].HTTPURL()+path, strings.NewReader(form))
	must(w.t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	must(w.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(w.t, err)
	return resp, string(body)
}

func (w *world) login(token string) (cookie string) {
	resp, _ := w.send("POST /ui/login", "token="+url.QueryEscape(token))
	cookie, _, _ = strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	return cookie
}

var pages = []string{"/ui/", "/ui/policies/shop/api", "/ui/denials", "/ui/cluster", "/ui/key?key=user:42"}

func TestSupportUnblocksACustomerWithTheKeyboard(t *testing.T) {
	w := newWorld(t, 3, server.Config{})
	b := newBrowser(t)
	b.open(w.nodes[0].HTTPURL())
	b.await("document.activeElement.name == 'token'")
	b.press(w.token(api.RoleWrite) + enter)
	b.see("The cluster is healthy")
	b.await("document.querySelector('.chart canvas')")

	b.press("/user:42" + enter)
	b.see("would be denied, because the limit daily is used up")
	b.tabTo(".override summary")
	b.press(enter + tab + "10" + enter)
	b.see("The next take would be allowed")
	b.see("An override applies for another")
	if d, err := w.Take(t.Context(), "shop/api", "user:42", 7); err != nil || !d.Allowed {
		t.Errorf("the take returned %+v (%v)", d, err)
	}
	for _, step := range [][2]string{{"refund", "1 of 10 left"}, {"reset", "10 of 10 left"}} {
		b.tabTo("details:last-child summary")
		b.press(enter)
		b.tabTo("[value=" + step[0] + "]")
		b.press(enter)
		b.see(step[1])
	}

	for _, n := range w.nodes { // only one of them has the record
		b.open(n.HTTPURL() + "/ui/denials?key=user:42")
		b.see("daily had 0 of 3 left\t2")
	}
	b.resize(360, 700)
	for _, page := range pages {
		b.open(w.nodes[1].HTTPURL() + page)
		b.await("document.querySelector('section') && document.documentElement.scrollWidth <= 360")
	}
	if log := fmt.Sprint(b.do("/se/log", object{"type": "browser"})); log != "[]" {
		t.Errorf("the browser has logged %s", log)
	}

	b.open(w.nodes[2].HTTPURL() + "/ui/")
	must(t, w.RevokeToken(t.Context(), "write"))
	b.see("Access token") // after the next refresh
}

func TestVisitorsSeeAndChangeOnlyWhatTheirTokenAllows(t *testing.T) {
	w := newWorld(t, 1, server.Config{})
	reader, writer := w.login(w.token(api.RoleRead)), w.login(w.token(api.RoleWrite, "shop"))
	for _, page := range append(pages, "/ui/key?key=secret:7", "/ui/denials?key=secret:7") {
		if _, body := w.send("GET "+page, "", "Cookie", writer); strings.Contains(body, "bank") {
			t.Errorf("%s shows another namespace:\n%s", page, body)
		}
	}
	const shop, bank = "POST /ui/key?policy=shop/api&key=user:42", "POST /ui/key?policy=bank/api&key=secret:7"
	for _, tt := range []struct {
		request, cookie, site string
		want                  int
	}{
		{"GET /ui/", "", "", 303},
		{"GET /v1/policies", reader, "", 401},
		{"GET /ui/policies/bank/api", reader, "", 200},
		{"GET /ui/policies/bank/api", writer, "", 403},
		{"GET /ui/cluster", writer, "", 403},
		{shop, reader, "", 403},
		{bank, writer, "", 403},
		{shop, writer, "same-site", 403},
		{shop, writer, "same-origin", 303},
	} {
		if resp, _ := w.send(tt.request, "action=reset", "Cookie", tt.cookie, "Sec-Fetch-Site", tt.site); resp.StatusCode != tt.want {
			t.Errorf("%+v got status %d", tt, resp.StatusCode)
		}
	}
	if w.login("wrong") != "" || w.login(w.token(api.RoleTake)) != "" {
		t.Error("a token that can't read got a cookie")
	}
	resp, _ := w.send("POST /ui/login", "next=/ui/%2523/../../%2509/example.com&token="+url.QueryEscape(root), "Origin", "https://proxy", "Sec-Fetch-Site", "same-origin")
	if h := resp.Header; !strings.HasSuffix(h.Get("Set-Cookie"), "; Path=/ui/; HttpOnly; Secure; SameSite=Lax") || h.Get("Location") != "/ui/" ||
		h.Get("Content-Security-Policy") != "default-src 'self'; frame-ancestors 'none'; base-uri 'none'" {
		t.Errorf("a login got the headers %v", h)
	}
}

func TestShortenedKeysAppearNowhere(t *testing.T) {
	w := newWorld(t, 1, server.Config{UIKeyLength: 3})
	_, err := w.PutOverride(t.Context(), "shop/api", api.Override{Key: "user:42", Limits: []api.Limit{{Rate: 1, Per: 1e9}}})
	must(t, err)
	must(t, w.DeletePolicy(t.Context(), "bank/api")) // returns after the override's event
	for _, page := range pages[:4] {
		if _, body := w.send("GET "+page, "", "Cookie", w.login(root)); strings.Contains(body, "user") || !strings.Contains(body, "use…") {
			t.Errorf("%s has:\n%s", page, body)
		}
	}
}
