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

// sites add to the shipped files what real sites have. Each path takes a detour, and ends with the given status.
var sites = map[string]struct {
	edits []string
	paths map[string]int
}{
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
}

func testAnUploadCostsOneToken(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	const size = 2 << 20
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
