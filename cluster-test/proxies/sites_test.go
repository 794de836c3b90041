//go:build check

package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// siteLocation is the start of the application's location in nginx.conf.
const siteLocation = "    location / {\n      proxy_buffering off;"

// sites add to the shipped files what real sites have. Each path takes a detour, and ends with the given status.
var sites = map[string]struct {
	edits []string
	paths map[string]int
}{
	"nginx": {
		edits: []string{siteLocation, `
			root /usr/share/rlstore/proxies/nginx;
			rewrite ^/(rl|old).* /page last; # also matches the check's path
			error_page 502 504 = /page;
			location = / { index index.html; }
			location /try { try_files $uri /page; }
			location /twice { try_files $uri /try; }
			location /named { try_files $uri @app; }
			location @app { proxy_pass http://127.0.0.1:3000; }
			location /own { proxy_http_version 1.1; include rlstore/request-headers.conf; proxy_pass http://127.0.0.1:3000; }
			location /moved { rewrite ^ /try last; }
			location /missing { error_page 404 = /page; include rlstore/error-pages.conf; }
			location /teapot { recursive_error_pages on; error_page 418 = @app; return 418; }
			location /catchall { error_page 403 404 = /page; }
			location /forbidden { try_files $uri =403; }
			location /broken { try_files $uri =500; }
			location = /index.html {}
			location / {
				client_max_body_size 50m;
				proxy_buffering off;`},
		paths: map[string]int{
			"/": 200, "/try": 200, "/twice": 200, "/named": 200, "/moved": 200, "/old": 200, "/missing": 200,
			"/own": 200, "/accel": 200, "/teapot": 200, "/forbidden": 403, "/broken": 500,
		},
	},
	"caddy": {
		edits: []string{"\t\treverse_proxy 127.0.0.1:3000", `
			rewrite /old /page
			reverse_proxy 127.0.0.1:3000 {
				@accel header X-Accel-Redirect *
				handle_response @accel {
					root * /usr/share/rlstore/proxies/caddy
					rewrite * {rp.header.X-Accel-Redirect}
					file_server
				}
			}`},
		paths: map[string]int{"/old": 200, "/accel": 200},
	},
	"traefik": {
		edits: []string{"[limit", "[limit, moved, retry, pages", "  middlewares:\n", `  middlewares:
    moved: {replacePathRegex: {regex: ^/old, replacement: /page}}
    retry: {retry: {attempts: 2, status: ["503"]}}
    pages: {errors: {status: ["404"], service: app, query: /page}}
`},
		paths: map[string]int{"/old": 200, "/gone": 404, "/flaky?RANDOM": 200},
	},
	"haproxy": {
		edits: []string{"  server app ", "  http-request replace-path ^/old /page\n  retry-on 503\n  server app "},
		paths: map[string]int{"/old": 200, "/flaky?RANDOM": 200},
	},
}

func testDetoursCostOneToken(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	for path, status := range sites[p.name].paths {
		u := newUser(p)
		for _, left := range []string{";r=1", ";r=0"} {
			res := u.Send(request{Path: path})
			testutil.Equal(t, path, res.Status, status)
			if p.headersIfAllowed {
				testutil.Equal(t, path+" has "+left, strings.Count(fmt.Sprint(res.Values("RateLimit")), left), 1)
				testutil.Equal(t, path+" has a quota", strings.Count(res.Get("RateLimit-Policy"), ";q=2"), 1)
			}
		}
		testutil.Equal(t, path+" above the limit", u.Send(request{Path: path}).Status, 429)
	}
	if p.name == "nginx" {
		wantUploads(t, p, 2<<20)
		// An error page doesn't lead a denied request to the application.
		testutil.Equal(t, "/catchall", newUser(p).Statuses(request{Path: "/catchall"}, 3), "[200 200 403]")
	}
}

func testAnUploadCostsOneToken(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	if p.name == "nginx" {
		wantUploads(t, p, 1<<19) // its default limit is 1 MB
	} else {
		wantUploads(t, p, 2<<20)
	}
}

// wantUploads needs a limit of 2.
func wantUploads(t *testing.T, p *proxy, size int) {
	u, body := newUser(p), strings.Repeat("x", size)
	for header, body := range map[string]string{
		fmt.Sprint("Content-Length: ", size): body,
		"Transfer-Encoding: chunked":         fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", size, body),
	} {
		res := u.Send(request{Method: "POST", Path: "/upload", Headers: []string{header}, Body: body})
		testutil.Equal(t, header, fmt.Sprint(res.Status, " ", res.Get("App-Size")), fmt.Sprint("200 ", size))
	}
	testutil.Equal(t, "after two uploads", u.Send(request{}).Status, 429)
}

func testStreamsAndWebSocketsPass(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	upgradeTo := func(protocol string, more ...string) request {
		lines := []string{"Connection: keep-alive, Upgrade", "Upgrade: " + protocol, "Sec-WebSocket-Key: " + socketKey}
		return request{Path: "/socket", Headers: append(lines, more...)}
	}
	u, line := newUser(p), ""
	u.Talk(request{Path: "/events"}, func(res *http.Response, _ *bufio.Reader, _ net.Conn) {
		line, _ = bufio.NewReader(res.Body).ReadString('\n')
	})
	testutil.Equal(t, "the start of an open stream", line, "data: first\n")
	res := u.Talk(upgradeTo("websocket"), func(res *http.Response, from *bufio.Reader, to net.Conn) {
		if res.StatusCode == http.StatusSwitchingProtocols {
			io.WriteString(to, "hello\n")
			line, _ = from.ReadString('\n')
		}
	})
	testutil.Equal(t, "the WebSocket", fmt.Sprint(res.Status, " ", line), "101 hello\n")
	testutil.Equal(t, "a WebSocket above the limit", u.Send(upgradeTo("websocket")).Status, 429)

	for _, r := range []request{
		upgradeTo("h2c"), upgradeTo("h2c", "Upgrade: websocket"), upgradeTo("h2c, websocket"),
	} {
		if strings.Contains(newUser(p).Send(r).Get("Upgrade"), "h2c") {
			t.Errorf("%q opens a tunnel for requests that nobody checks", r.Headers)
		}
	}
}
