package proxy

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func mustRoutes(t testing.TB, always string, further ...string) routes {
	rs, err := parseRoutes([]string{always}, further, nil)
	testutil.Must(t, err)
	return rs
}

// policiesOf returns the policies for a request such as "GET /a Name:value", or a target alone.
func policiesOf(t testing.TB, rs routes, request string) string {
	words := strings.Fields(request)
	if len(words) == 1 {
		words = []string{"GET", request}
	}
	u, err := url.ParseRequestURI(words[1])
	testutil.Must(t, err)
	r := &http.Request{Method: words[0], URL: u, Header: http.Header{}}
	for _, header := range words[2:] {
		name, value, _ := strings.Cut(header, ":")
		r.Header.Add(name, value)
	}
	return strings.Join(rs.policiesFor(r), ",")
}

func wantPolicies(t *testing.T, rs routes, requests map[string][]string) {
	t.Helper()
	for want, list := range requests {
		for _, request := range list {
			testutil.Equal(t, request, policiesOf(t, rs, request), want)
		}
	}
}

func TestNoSpellingOfAMethodAvoidsARoute(t *testing.T) {
	rs := mustRoutes(t, "site", "POST /login=login GET /export=export", "delete /users/=delete")
	wantPolicies(t, rs, map[string][]string{
		"site,login": {
			"POST /login", "post /login/", "PUT /login X-HTTP-Method-Override:post", "GET /login X_Method_Override:POST",
			"POST /x/login SCRIPT_NAME:/x", "POST /xlogin SCRIPT_NAME:/x", "POST /x/login X-Script-Name:/x/",
			"POST /%41/login SCRIPT_NAME:/%41", "POST /%41/login SCRIPT_NAME:/A", "POST /a/x/login SCRIPT_NAME:/x",
		},
		"site,export": {"GET /export", "HEAD /export", "POST /export X-HTTP-Method:GET"},
		"site,delete": {"DELETE /users/1", "POST /users/1?a=b&_method=delete", "POST /users/1?%5Fmethod=%44ELETE"},
		"site": {
			"GET /login", "HEAD /login", "GET /login?_method=POST", "POST /export", "POST /users/1?method=delete",
			"POST /x/login", "POST /x/y/login SCRIPT_NAME:/x",
		},
	})
}

func TestAPlaceholderMatchesOneSegment(t *testing.T) {
	for _, route := range []string{"/users/{id}/export=export", "/users/:user_id/export=export"} {
		wantPolicies(t, mustRoutes(t, "site", route), map[string][]string{
			"site,export": {
				"/users/7/export", "/Users/ann/export.csv", "/users/7/export/all", "/users/a%2Fb/export",
				"/users/é|%2Fb/export", "/users/a%252Fb/export", "/users//export", "/users/%20/export",
				"/users/;/export", "/users/7/x/../export",
			},
			"site": {"/users", "/users/export", "/users/7", "/users/7/8/export", "/v2/users/7/export", "/users/a%2Fb"},
		})
	}
}

func TestAnExemptionCoversOnlyWhatItPlainlyNames(t *testing.T) {
	rs, err := parseRoutes([]string{"site"}, []string{"/static/big=big"},
		[]string{"GET /healthz GET /", "/static/", "GET /app/assets/", "/café/"})
	testutil.Must(t, err)
	wantPolicies(t, rs, map[string][]string{
		"": {
			"GET /healthz", "GET /healthz?full=1", "GET /", "GET /static/", "HEAD /static/a/b.js?v=1",
			"GET /static/%5Bid%5D/a%20b.js", "GET /static/.vite/a..js", "GET /caf%C3%A9/menu",
			"GET /app/assets/app.js SCRIPT_NAME:/app", "GET /static/app.js X-Script-Name:/app",
		},
		"big": {"GET /static/big.zip"},
		"site": {
			"HEAD /healthz", "get /healthz", "POST /healthz", "GET /healthz/", "GET /healthz2", "GET /Healthz",
			"GET /login", "GET //", "GET /static", "GET /static/../login", "GET /static/%2e%2E/login", "GET /static/..",
			"GET /static/%252e%252e/login", "GET /static%2Fa", "GET /%73tatic/a", `GET /static/..\login`,
			"GET /static/..%5Clogin", "GET /static/a;b", "GET /static/%c0%ae%c0%ae/login", "GET /static/a#b",
			"GET /healthz X-HTTP-Method-Override:DELETE", "GET /static/login SCRIPT_NAME:/static",
			"GET /app/assets/login SCRIPT_NAME:/app/assets", "GET /static/x/login SCRIPT_NAME:/x",
		},
	})
}

func TestNoSpellingOfAPathAvoidsARoute(t *testing.T) {
	rs := mustRoutes(t, "site", "/api/Search/=search")
	wantPolicies(t, rs, map[string][]string{
		"site,search": {
			"/api/search", "/api/search/", "/api/search/x?y", "/API/SEARCH", "/api/%73earch", "/api%2Fsearch",
			"/api/%2573earch/%25", "//api//search", "//host/api/search", "/x/../api/search", "/api/x/%2e%2e/search",
			"/api/./search", "/api/search/..", `/api\search`, "/api;x/search;y", "/x/..;/api/search", "/api/search#x",
			"/api/search%3F", "/api/%20search", "/api/se%61rch%00", "/api/ſearch", "http://other.example/api/search",
		},
		"site": {
			"/", "/api", "/search", "/api/searches", "/v2/api/search", "/page?next=/../api/search",
			"/page;jsessionid=1", "/a//b", "/search/../api", "/.well-known/api/search", "/100%25",
			"/my%20api/search", "*", "/v2/api/search/", "/api/v2/search-tips/",
		},
	})
}

func TestALongRequestIsParsedOnceForAllRoutes(t *testing.T) {
	long := strings.Repeat("a/", 30_000)
	for _, target := range []string{"/a//" + long, "/a%2Fb/" + long, "/a/b/c?" + long} {
		u, err := url.ParseRequestURI(target)
		testutil.Must(t, err)
		r := &http.Request{Method: http.MethodPost, URL: u}
		allocations := func(routes int) float64 {
			var rules []string
			for i := range routes {
				rules = append(rules, fmt.Sprintf("/v1/thing%d=x /v1/{id}/thing%d=x PUT /a/=x", i, i))
			}
			rs := mustRoutes(t, "site", rules...)
			return testing.AllocsPerRun(1, func() { rs.policiesFor(r) })
		}
		const slack = 40 // less than one for each route; package regexp allocates when its pool was emptied
		testutil.Between(t, "allocations for "+target[:8], allocations(50), 0, allocations(1)+slack)
	}
}

func TestARouteNeverLiftsALimit(t *testing.T) {
	rs := mustRoutes(t, "site,web", "/api=api /api/search=search", "/export=export,web")
	for path, want := range map[string]string{
		"/": "site,web", "/api.json": "site,web,api", "/api/search": "site,web,api,search",
		"/export": "site,export,web", "/export/../api": "site,api,export,web",
	} {
		testutil.Equal(t, path, policiesOf(t, rs, path), want)
	}
}

func TestARouteMatchesWhateverResolvesToIt(t *testing.T) {
	rs := mustRoutes(t, "site", "/a/b/=route")
	var try func(p string, depth int)
	try = func(p string, depth int) {
		hasRoute := len(rs.policiesFor(&http.Request{URL: &url.URL{Path: p}})) > 1
		for _, resolved := range []string{p, path.Clean(p), path.Clean(strings.ReplaceAll(p, `\`, "/"))} {
			if strings.HasPrefix(resolved+"/", "/a/b/") && !hasRoute {
				t.Fatalf("%s avoids the route, but may be read as %s", p, resolved)
			}
		}
		for _, part := range []string{"/a", "/b", "/x", "/", "/.", "/..", `\b`, `\..`} {
			if depth > 0 {
				try(p+part, depth-1)
			}
		}
	}
	try("", 5)
}
