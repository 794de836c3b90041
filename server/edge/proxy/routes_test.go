package proxy

import (
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func mustRoutes(t testing.TB, always string, further ...string) routes {
	rs, err := parseRoutes(always, further)
	testutil.Must(t, err)
	return rs
}

func TestNoSpellingOfAPathAvoidsARoute(t *testing.T) {
	rs := mustRoutes(t, "site", "/api/Search/=search")
	for want, targets := range map[string][]string{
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
	} {
		for _, target := range targets {
			u, err := url.ParseRequestURI(target)
			testutil.Must(t, err)
			testutil.Equal(t, target, strings.Join(rs.policiesFor(u.Path), ","), want)
		}
	}
}

func TestARouteNeverLiftsALimit(t *testing.T) {
	rs := mustRoutes(t, "site,web", "/api=api /api/search=search", "/export=export,web")
	for path, want := range map[string]string{
		"/": "site,web", "/api.json": "site,web,api", "/api/search": "site,web,api,search",
		"/export": "site,export,web", "/export/../api": "site,api,export,web",
	} {
		testutil.Equal(t, path, strings.Join(rs.policiesFor(path), ","), want)
	}
}

func TestARouteMatchesWhateverResolvesToIt(t *testing.T) {
	rs := mustRoutes(t, "site", "/a/b/=route")
	var try func(p string, depth int)
	try = func(p string, depth int) {
		for _, resolved := range []string{p, path.Clean(p), path.Clean(strings.ReplaceAll(p, `\`, "/"))} {
			if strings.HasPrefix(resolved+"/", "/a/b/") && len(rs.policiesFor(p)) == 1 {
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
