//go:build check

package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// existingSite is a configuration from before rlstore, with a login, security headers, compression, an error page, a
// redirect, its own CORS header and a second backend.
type existingSite struct {
	limited []string // edits that turn the example into the site, with rlstore added as the manual says
	plain   []string // edits that turn the example into the site alone
}

const caddySite = `
	handle /admin* {
		reverse_proxy 127.0.0.1:3000
		basicauth {
			ann $2b$04$dSi0dtpMvNCiv1wdez.2eusvL2RUtbeYN.SNlqeDEJRm3EFTeLvUC
		}
	}
	handle_path /chat/* {
		reverse_proxy 127.0.0.1:3000 {
			header_down +Backend chat
		}
	}
	handle {
		reverse_proxy 127.0.0.1:3000
	}
	redir /moved /page 301
	error /broken 500
	encode gzip {
		minimum_length 1
	}
`

const caddyOutside = `
	header Strict-Transport-Security max-age=600
	header Access-Control-Allow-Origin https://own.example
	handle_errors {
		respond "our error page" {http.error.status_code}
	}
`

const caddyRoute = `	route {
		import rlstore site,web X-Api-Key
		handle {
			reverse_proxy 127.0.0.1:3000
		}
	}
`

const haproxyCheck = `  http-request lua.rlstore site,web
  http-request deny deny_status 503 unless { var(txn.rlstore_allowed) -m bool }
`

const haproxySite = `
  stick-table type ip size 1k store http_req_cnt
  http-request track-sc0 src
  http-request auth if { path_beg /admin } !{ http_auth(staff) }
  http-request redirect location /page code 301 if { path /moved }
  http-request deny deny_status 500 if { path /broken }
  http-error status 500 content-type text/plain string "our error page"
  http-response set-header Own-Count %[sc0_http_req_cnt]
  http-after-response set-header Strict-Transport-Security max-age=600
  http-after-response set-header Access-Control-Allow-Origin https://own.example
  compression algo gzip
  use_backend chat if { path_beg /chat/ }
`

const haproxySections = `userlist staff
  user ann insecure-password secret
backend chat
  http-request replace-path ^/chat(.*) \1
  http-response add-header Backend chat
  server chat 127.0.0.1:3000
listen app
`

// traefikRouters have a short rule that a longer one would outrank, and a router that also serves the entry point
// "rlstore", as it would without entryPoints.
const traefikRouters = `  routers:
    chat: {entryPoints: [web], rule: "PathPrefix(` + "`/chat`" + `)", middlewares: [strip, chat], service: app}
    other-entry-points: {entryPoints: [rlstore], rule: "PathPrefix(` + "`/`" + `)", priority: 1000, service: app}
`

const traefikMiddlewares = `  middlewares:
    strip: {stripPrefix: {prefixes: [/chat]}}
    chat: {headers: {customResponseHeaders: {Backend: chat}}}
    own:
      headers:
        customResponseHeaders: {Strict-Transport-Security: max-age=600, Access-Control-Allow-Origin: "https://own.example"}
    moved: {redirectRegex: {regex: /moved, replacement: /page, permanent: true}}
    pages: {errors: {status: ["404"], service: app, query: /work/}}
    gzip: {compress: {minResponseBodyBytes: 1}}
    login: {basicAuth: {users: ["ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="]}}
`

func existingSites(t *testing.T) map[string]existingSite {
	traefik := func(limit, more string) []string {
		admin := "    admin: {entryPoints: [web], rule: \"PathPrefix(`/admin`)\", service: app, middlewares: [" + limit + "login" + more + "]}\n"
		return []string{
			"  routers:\n    app: {", traefikRouters + admin + "    app: {",
			"  middlewares:\n    limit:", traefikMiddlewares + "    limit:",
			"[limit]}", "[own, " + limit + "moved, pages, gzip]}",
		}
	}
	return map[string]existingSite{
		"caddy": {
			limited: []string{"\t\t\treverse_proxy 127.0.0.1:3000\n", caddySite, ":8080 {\n", ":8080 {" + caddyOutside},
			plain:   []string{caddyRoute, caddyOutside + caddySite},
		},
		"haproxy": {
			limited: []string{haproxyCheck, pageFile(t, "ceiling.cfg") + haproxyCheck + haproxySite, "listen app\n", haproxySections},
			plain:   []string{haproxyCheck, haproxySite, "listen app\n", haproxySections},
		},
		"traefik": {
			limited: traefik("limit, ", ", rlstore-http"),
			plain: append(traefik("", ""), "[rlstore-http]", "[]", "[rlstore-websocket]", "[]",
				"Upgrade`, `(?i)^websocket$", "Unused`, `."),
		},
	}
}

func TestAnExistingSiteChangesOnlyByTheLimit(t *testing.T) {
	preflight := []string{"Origin: https://foreign.example", "Access-Control-Request-Method: DELETE"}
	visits := []struct {
		request
		status int // 0 if it depends on the proxy
	}{
		{request{}, 200},
		{request{Path: "/admin"}, 401},
		{request{Path: "/admin", Headers: []string{"Authorization: Basic YW5uOnNlY3JldA=="}}, 200},
		{request{Path: "/moved"}, 301},
		{request{Path: "/gone"}, 404},
		{request{Path: "/broken"}, 0},
		{request{Path: "/work/", Headers: []string{"Accept-Encoding: gzip"}}, 200},
		{request{Method: "OPTIONS", Headers: preflight}, 200},
		{request{Method: "OPTIONS", Path: "/chat/page", Headers: preflight}, 200},
		{request{Method: "POST", Headers: []string{"Content-Length: 2"}, Body: "hi"}, 200},
		{request{Path: "/socket", Headers: socketHeaders}, 101},
		{request{Path: "/chat/socket", Headers: socketHeaders}, 101},
	}
	c := startCluster(t)
	for name, site := range existingSites(t) {
		t.Run(name, func(t *testing.T) {
			prog := programNamed(t, name)
			prog.edits = site.plain
			plain := startProxy(t, c, prog)
			prog.edits = site.limited
			limited := startProxy(t, c, prog)
			setLimit(t, c, limited, 2)
			for _, visit := range visits {
				want := describeResponse(newUser(plain), visit.request)
				testutil.Equal(t, visit.Method+" "+visit.Path, describeResponse(newUser(limited), visit.request), want)
				if visit.status != 0 {
					testutil.Contains(t, visit.Path+" without rlstore", want, fmt.Sprint("status ", visit.status))
				}
			}

			u := newUser(limited)
			testutil.Equal(t, "password guesses", u.Statuses(request{Path: "/admin"}, 3), "[401 401 429]")
			denied := u.Send(request{})
			wantRejection(t, denied, http.StatusTooManyRequests)
			testutil.Equal(t, "the denial's HSTS", denied.Get("Strict-Transport-Security"), "max-age=600")
			testutil.Equal(t, "its CORS", fmt.Sprint(denied.Values("Access-Control-Allow-Origin")), "[https://own.example]")
		})
	}
}

// describeResponse omits the rate limit, the date and the visitor's address.
func describeResponse(u user, r request) string {
	var lines []string
	u.Talk(r, func(res *http.Response, _ *bufio.Reader, _ net.Conn) {
		body, _ := io.ReadAll(res.Body)
		lines = append(lines, fmt.Sprint("status ", res.StatusCode), fmt.Sprintf("body %q", body))
		for _, name := range []string{"Date", "RateLimit", "RateLimit-Policy", "App-Forwarded-For", "App-Other-Addresses"} {
			res.Header.Del(name)
		}
		for name, values := range res.Header {
			lines = append(lines, fmt.Sprint(name, values))
		}
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
