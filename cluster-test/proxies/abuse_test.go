//go:build check

package proxies

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/fcgi"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// permissive are settings that real sites have, and that let more through than the defaults do.
var permissive = map[string][]string{
	"nginx": {"    listen 8080;", "    listen 8080; underscores_in_headers on; large_client_header_buffers 4 64k;" +
		"proxy_buffer_size 8k;"},
}

func TestAnAbusiveVisitorGainsNothingAndHurtsNobody(t *testing.T) {
	c := startCluster(t)
	for _, prog := range programs {
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			prog.edits = permissive[prog.name]
			if prog.name == "traefik" { // each of its health checks has a new connection, so they bypass the relays
				prog.edits = []string{"healthCheck: {", "healthCheck: {port: " + portOf(c.addrs[0]) + ", "}
			}
			var opened atomic.Int64
			p, _ := startBehindRelays(t, c, prog, &opened)
			setLimit(t, c, p, abuse.Limit)
			for _, row := range abuse.Table {
				t.Run(row.Name, func(t *testing.T) {
					opened.Store(0)
					abuse.Route{Site: p.addr, Path: "/search", KeyHeader: "X-Api-Key"}.Try(t, row)
					if !row.OwnKeys {
						abuse.Route{Site: p.addr, Path: "/search"}.Try(t, row)
					}
					if row.Send == nil { // requests that overlap need more connections
						testutil.Between(t, "new connections to the nodes", opened.Load(), 0, abuse.Repeats-1)
					}
				})
			}
			testutil.Equal(t, "another header with underscores", newUser(p).Send(headers("X_Other: 1")).Get("App-Other"), "1")
			testutil.Equal(t, "a control byte", newUser(p).WithKey("a\x01").Send(request{}).Status, 400)
		})
	}
}

func TestNginxGivesAFastCGIApplicationOnlyWhatItChecked(t *testing.T) {
	testutil.NeedProgram(t, "nginx")
	app, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer app.Close()
	go fcgi.Serve(app, http.HandlerFunc(abuse.Echo))
	c, nginx := startCluster(t), programs[0]
	nginx.edits = append(permissive["nginx"], "proxy_pass http://127.0.0.1:3000;", `
		fastcgi_param REQUEST_METHOD $request_method; fastcgi_param SERVER_PROTOCOL $server_protocol;
		include rlstore/fastcgi-params.conf; fastcgi_pass `+app.Addr().String()+";")
	p := startProxy(t, c, nginx)
	setLimit(t, c, p, abuse.Limit)
	for _, row := range abuse.Table {
		if row.OwnKeys || strings.Contains(fmt.Sprint(row.Request.Headers), "FORGED") {
			t.Run(row.Name, func(t *testing.T) {
				abuse.Route{Site: p.addr, Path: "/search", KeyHeader: "X-Api-Key"}.Try(t, row)
			})
		}
	}
	file := func(name string) string { return testutil.ReadFile(t, shipped+"/nginx/rlstore/"+name+"-params.conf") }
	testutil.Equal(t, "the file for uWSGI", file("uwsgi"), strings.ReplaceAll(file("fastcgi"), "fastcgi", "uwsgi"))
}

func TestNginxDoesNotBillAVisitorWhoHangsUpInAStall(t *testing.T) {
	testutil.NeedProgram(t, "nginx")
	c := startCluster(t)
	var opened atomic.Int64
	p, _ := startBehindRelays(t, c, programs[0], &opened)
	c.putLimit(t, p, "{algorithm: fixed_window, rate: 1, per: month, keep: 1}")
	u := newUser(p)
	signalAll(c, syscall.SIGSTOP)
	opened.Store(0)
	var conns []net.Conn
	for range 20 { // more than the pool has
		conn, err := u.Dial()
		testutil.Must(t, err)
		io.WriteString(conn, u.Text(request{}))
		conns = append(conns, conn)
	}
	testutil.Eventually(t, "the checks are pending", func() bool { return opened.Load() > 0 })
	for _, conn := range conns {
		conn.(*net.TCPConn).CloseWrite()
		response, _ := io.ReadAll(conn) // until nginx has given up on the request
		testutil.Equal(t, "the response to a hang-up", string(response), "")
		conn.Close()
	}
	signalAll(c, syscall.SIGCONT)
	testutil.Eventually(t, "the visitor still has its token", func() bool { return u.Send(request{}).Admitted() })
}

func TestNoSpellingOfAPathAvoidsTheLimitOfAnNginxLocation(t *testing.T) {
	testutil.NeedProgram(t, "nginx")
	c := startCluster(t)
	p := startWithSearchRoute(t, c)
	for _, row := range abuse.Table {
		if row.Request.Path != "" {
			t.Run(row.Name, func(t *testing.T) {
				abuse.Route{Site: p.addr, Path: "/search", KeyHeader: "X-Api-Key"}.Try(t, row)
			})
		}
	}
	for _, path := range []string{"/page?next=/../a;b", "/.well-known/a..b", "/a%2Fb/..."} {
		testutil.Equal(t, path, newUser(p).Send(request{Path: path}).Status, 200)
	}
}

func TestACeilingKeepsMadeUpKeysFromTheNodes(t *testing.T) {
	c := startCluster(t)
	for _, prog := range programs {
		ceiling, err := manual.Ceiling(prog.name)
		testutil.Must(t, err)
		if ceiling == nil {
			continue
		}
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			prog.edits = ceiling
			p := startProxy(t, c, prog)
			before, abuser := c.checks(t), newUser(p)
			flood(t, abuser, headers("X-Api-Key: RANDOM"))
			testutil.Between(t, "checks", c.checks(t)-before, 100, floodSize/2)
			testutil.Eventually(t, "an address above the ceiling is still served", func() bool {
				return countServed(abuser.Pipeline(headers("X-Api-Key: RANDOM"), 200)) > 0
			})
			testutil.Equal(t, "another visitor", newUser(p).Send(request{}).Admitted(), true)
		})
	}
}

func TestThePageShowsTheShippedExamples(t *testing.T) {
	for _, file := range []string{
		"nginx/nginx.conf", "nginx/rlstore-cluster.conf", "caddy/Caddyfile", "traefik/traefik.yaml", "traefik/routes.yaml",
		"haproxy/haproxy.cfg",
	} {
		_, name, _ := strings.Cut(file, "/")
		testutil.Equal(t, file, pageFile(t, name), testutil.ReadFile(t, shipped+"/"+file))
	}
}
