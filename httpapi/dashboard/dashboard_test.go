package dashboard_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

var someOverride = api.Override{Key: "user:42", Limits: []api.Limit{{Rate: 1, Per: 1e9}}}

var (
	pagesWithKeys = []string{ // but not in their URLs
		"/ui/", "/ui/policies/shop/api", "/ui/denials", "/ui/cluster", "/ui/usage?policy=shop/api",
	}
	pages = slices.Concat(pagesWithKeys, []string{"/ui/key?key=user:42", "/ui/policies", "/ui/search?contains=:"})
)

func TestFormsChangeAKeyWithoutJavaScript(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	cookie := f.login(f.token(api.RoleWrite))
	const page = "/ui/key?policy=shop/api&key=user:42"
	for _, step := range []struct{ form, want string }{
		{"action=refund&cost=2", "2 of 3 left"},
		{"action=limits&rate.daily=10", "9 of 10 left"},
		{"action=reset&confirmed=true", "10 of 10 left"},
	} {
		f.send("POST "+page, step.form, "Cookie", cookie)
		if _, body := f.send("GET "+page, "", "Cookie", cookie); !strings.Contains(body, step.want) {
			t.Fatalf("after %s, the page doesn't say %q:\n%s", step.form, step.want, body)
		}
	}
}

func TestAFailedRefundKeepsItsRequestID(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	cookie := f.login(f.token(api.RoleWrite))
	const form = "action=refund&cost=0&request_id=first"
	_, body := f.send("POST /ui/key?policy=shop/api&key=user:42", form, "Cookie", cookie)
	// With a new request id, a retry could refund twice.
	testutil.Contains(t, "the form", body, `name="request_id" value="first"`)
}

func TestVisitorsSeeAndChangeOnlyWhatTheirTokenAllows(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	reader, writer := f.login(f.token(api.RoleRead)), f.login(f.token(api.RoleWrite, "shop"))
	for _, page := range append(pages, "/ui/key?key=secret:7", "/ui/denials?key=secret:7") {
		if _, body := f.send("GET "+page, "", "Cookie", writer); strings.Contains(body, "bank") {
			t.Errorf("%s shows another namespace:\n%s", page, body)
		}
	}
	const shop, bank = "POST /ui/key?policy=shop/api&key=user:42", "POST /ui/key?policy=bank/api&key=secret:7"
	for _, tt := range []struct {
		name, request, cookie, site string
		want                        int
	}{
		{"not logged in", "GET /ui/", "", "", 303},
		{"the cookie doesn't work for the API", "GET /v1/policies", reader, "", 401},
		{"reading without namespaces", "GET /ui/policies/bank/api", reader, "", 200},
		{"reading another namespace", "GET /ui/policies/bank/api", writer, "", 403},
		{"the usage of another namespace", "GET /ui/usage?policy=bank/api", writer, "", 403},
		{"a download from another namespace", "GET /ui/usage.csv?policy=bank/api", writer, "", 403},
		{"a download without logging in", "GET /ui/usage.csv?policy=shop/api", "", "", 303},
		{"a download by a reader", "GET /ui/usage.csv?policy=bank/api", reader, "", 200},
		{"the cluster page with a namespace", "GET /ui/cluster", writer, "", 403},
		{"a reset by a reader", shop, reader, "", 403},
		{"a reset in another namespace", bank, writer, "", 403},
		{"a reset from another origin", shop, writer, "same-site", 403},
		{"a permitted reset", shop, writer, "same-origin", 303},
	} {
		resp, _ := f.send(tt.request, "action=reset&confirmed=true", "Cookie", tt.cookie, "Sec-Fetch-Site", tt.site)
		testutil.Equal(t, tt.name, resp.StatusCode, tt.want)
	}
}

func TestLoginGivesReadersASecureCookieAndStaysOnTheSite(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	if f.login("wrong") != "" || f.login(f.token(api.RoleTake)) != "" {
		t.Error("a token that can't read got a cookie")
	}
	const offSite = "/ui/%2523/../../%2509/example.com"
	resp, _ := f.send("POST /ui/login", "next="+offSite+"&token="+url.QueryEscape(rootToken),
		"Origin", "https://proxy", "Sec-Fetch-Site", "same-origin")
	cookie := "rlstore_token=" + url.QueryEscape(rootToken)
	for header, want := range map[string]string{
		"Set-Cookie":              cookie + "; Path=/ui/; HttpOnly; Secure; SameSite=Lax",
		"Location":                "/ui/",
		"Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'; base-uri 'none'",
	} {
		if got := resp.Header.Get(header); got != want {
			t.Errorf("%s is %q, want %q", header, got, want)
		}
	}
}

// The requests have no local address, like those to a node in a container, which doesn't listen on loopback.
func TestPagesRefuseDNSRebindingLikeTheAPI(t *testing.T) {
	node := dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	for host, isRefused := range map[string]bool{"other-site.example:8101": true, "n1:8101": false, "192.0.2.1": false} {
		for _, page := range append(pages, "/ui/usage.csv?policy=api", "/ui/customer?tag=acme") {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://"+host+page, nil)
			r.Header.Set("User-Agent", "Mozilla/5.0 (X11; Linux x86_64)")
			node.ServeHTTP(w, r)
			testutil.Equal(t, "the refusal of "+host+page, w.Code == http.StatusForbidden, isRefused)
		}
	}
}

func TestARefusedHostNameGetsAdviceThatWorks(t *testing.T) {
	t.Parallel()
	node := servertest.Start(t, 1, config.Config{})[0]
	f := &fixture{t, servertest.Client(t, node), []*server.Server{node}}
	const host = "limits.example"
	resp, body := f.send("GET /ui/", "", "Host", host)
	testutil.Equal(t, "the status", resp.StatusCode, http.StatusForbidden)
	testutil.Contains(t, "the page", body, "<html", `href="/ui/login"`)
	wantInOrder(t, textOf(body), host, "IP address", "localhost", "--http-advertise", "access token")
	wantWithout(t, body, "container", "Back to the overview")

	resp, _ = f.send("GET /ui/login", "", "Host", host)
	testutil.Equal(t, "the status of the login form", resp.StatusCode, http.StatusOK)
	resp, _ = f.send("POST /ui/login", "token="+f.token(api.RoleRead), "Host", host)
	cookie, _, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	resp, _ = f.send("GET /ui/", "", "Host", host, "Cookie", cookie)
	testutil.Equal(t, "the status after a login", resp.StatusCode, http.StatusOK)
}

func TestShortenedKeysAppearNowhere(t *testing.T) {
	f := newFixture(t, 1, config.Config{UIKeyLength: 3})
	_, err := f.PutOverride(t.Context(), "shop/api", someOverride, client.Force())
	testutil.Must(t, err)
	_, err = f.Take(t.Context(), "shop/api", "user:7", 1) // user:42 has used nothing of its new limit
	testutil.Must(t, err)
	f.override("shop/api", api.Override{Key: "user:9", Action: api.ActionBan})
	testutil.Must(t, f.DeletePolicy(t.Context(), "bank/api")) // returns after the override's event
	for _, page := range slices.Concat(pagesWithKeys, []string{"/ui/search?contains=:"}) {
		_, body := f.send("GET "+page, "", "Cookie", f.login(rootToken))
		if strings.Contains(body, "user") || !strings.Contains(body, "use…") {
			t.Errorf("%s should show only the shortened key, but is:\n%s", page, body)
		}
	}
	resp, body := f.send("GET /ui/usage.csv?policy=shop/api", "", "Cookie", f.login(rootToken))
	testutil.Equal(t, "the status of a download", resp.StatusCode, 403)
	testutil.Contains(t, "the refusal", body, "rlstore usage list")
}

func TestKeysAndReasonsCannotReorderOrBreakLines(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const key, shown = "a\u202eb\u2028c", `a\u202eb\u2028c`
	o := api.Override{Key: key, Reason: "why\u202e", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Hour)}}}
	_, err := f.PutOverride(t.Context(), "shop/api", o, client.Force())
	testutil.Must(t, err)
	for range 2 {
		_, err := f.Take(t.Context(), "shop/api", key, 1)
		testutil.Must(t, err)
	}
	testutil.Must(t, f.DeletePolicy(t.Context(), "bank/api")) // returns after the override's event
	cookie := f.login(rootToken)
	isolated := regexp.MustCompile(`<bdi class="key">(<a [^>]*>)?` + regexp.QuoteMeta(shown))
	for _, page := range slices.Concat(pagesWithKeys, []string{
		"/ui/key?key=" + url.QueryEscape(key), "/ui/search?contains=b",
	}) {
		_, body := f.send("GET "+page, "", "Cookie", cookie)
		if strings.ContainsAny(body, "\u202e\u2028") || !isolated.MatchString(body) {
			t.Errorf("%s should show the key escaped and isolated, but is:\n%s", page, body)
		}
	}
}

func TestAnIncompleteRecordDoesNotClaimThatThereWereNoDenials(t *testing.T) {
	f := newFixture(t, 1, config.Config{DenialsSize: "off"})
	for _, page := range []string{"/ui/denials?key=user:7", "/ui/key?key=user:7"} {
		_, body := f.send("GET "+page, "", "Cookie", f.login(rootToken))
		testutil.Contains(t, page, body, "Incomplete: ", "There may have been denials")
		if strings.Contains(body, "No denials found") {
			t.Errorf("%s claims too much:\n%s", page, body)
		}
	}
}

func TestAPageTriesAgainWhileTheNodeIsUnavailable(t *testing.T) {
	unavailable := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"status": 503, "code": "unavailable"}`)
	})
	w := httptest.NewRecorder()
	dashboard.Wrap(unavailable, nil, guard.New(withoutAuth{}, nil), 0).ServeHTTP(w, httptest.NewRequest("GET", "/ui/policies", nil))
	testutil.Equal(t, "the status", w.Code, http.StatusServiceUnavailable)
	testutil.Contains(t, "the page", w.Body.String(), `hx-trigger="every 5s`)
}
