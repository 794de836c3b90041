//go:build check

package edgeproxy

import (
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// block returns the page's code block that contains text.
func block(t *testing.T, text string) string {
	fence := regexp.MustCompile("(?s)```\\w*\n(.*?)```")
	for _, match := range fence.FindAllStringSubmatch(testutil.ReadFile(t, page), -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}
	t.Fatalf("the page has no block with %q", text)
	return ""
}

func TestThePageShowsTheShippedExample(t *testing.T) {
	testutil.Equal(t, "nginx.conf", block(t, "# nginx.conf"), testutil.ReadFile(t, example))
}

func TestThePagesCommandsLimitMadeUpKeys(t *testing.T) {
	t.Parallel()
	s, app, dir := startStore(t), startApp(t, sayOK), t.TempDir()
	writeFile(t, dir+"/site.yaml", replace(t, block(t, "# site.yaml"), "600, per: 1m", "3, per: 8760h"))
	apply := exec.Command(s.bin, "--endpoints", s.URL(), "policy", "apply", "-f", dir+"/site.yaml")
	out, err := apply.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	start := func(inPage string) string {
		_, flags, _ := strings.Cut(block(t, "--proxy-addr "+inPage), "rlstore edge")
		e := &edge{addr: process.FreeAddr(), api: process.FreeAddr()}
		flags = replace(t, flags, inPage, e.addr, "127.0.0.1:3000", app)
		e.command = []string{s.bin, "edge", "--endpoints", s.URL(), "--http-addr", e.api}
		e.command = append(e.command, strings.Fields(flags)...)
		e.start(t)
		return e.addr
	}
	for _, addr := range []string{start("127.0.0.1:8080"), startNginx(t, start("127.0.0.1:8090")).addr} {
		for range 2 {
			got := abuse.NewVisitor(addr).Statuses(abuse.Request{Headers: []string{"X-Api-Key: RANDOM"}}, 4)
			testutil.Equal(t, "a visitor", got, "[200 200 200 429]")
		}
	}
}

// A probe is a request, and parts of the response that it must get with and without rlstore.
type probe struct {
	from, path, header string
	want               []string
}

const office, stranger = "127.0.0.9", "127.0.0.10"

var password = "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("ann:right"))

// compare requires the same responses from both sites, apart from the rate-limit headers.
func compare(t *testing.T, before, after string, probes []probe) {
	t.Helper()
	for _, p := range probes {
		var texts []string
		for _, addr := range []string{before, after} {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(p.from)}}
			via := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
			headers := strings.FieldsFunc(p.header, func(c rune) bool { return c == '\n' })
			res := send(via, http.MethodGet, addr, p.path, nil, headers...)
			for _, name := range []string{"Date", "RateLimit", "RateLimit-Policy"} {
				res.header.Del(name)
			}
			_, port, _ := net.SplitHostPort(addr)
			text := fmt.Sprint("status ", res.status, res.header, res.body)
			texts = append(texts, strings.ReplaceAll(text, ":"+port, ":PORT"))
		}
		testutil.Contains(t, fmt.Sprint(p), texts[0], p.want...)
		testutil.Equal(t, fmt.Sprint(p, " with rlstore"), texts[1], texts[0])
	}
}

func wantLimit(t *testing.T, addr, path string, headers ...string) {
	t.Helper()
	got := abuse.NewVisitor(addr).Statuses(abuse.Request{Path: path, Headers: headers}, siteLimit+1)
	testutil.Equal(t, path, got, "["+strings.Repeat("200 ", siteLimit)+"429]")
}

const siteLimit = 20

// existingSite has the directives that an include would collide with.
const existingSite = `events {}
http {
  add_header Strict-Transport-Security max-age=31536000 always;
  proxy_set_header Host $host;
  proxy_set_header X-Forwarded-Proto $scheme;
  proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  error_page 404 /gone;
  auth_request /login;
  limit_req_zone $remote_addr zone=own:1m rate=1r/m;
  server {
    listen 8080;
    location = /login { internal; if ($cookie_session != good) { return 401; } return 204; }
    location = /gone { auth_request off; return 200 "our own page"; }
    location /files/ { root .; }
    location /admin {
      satisfy any; allow ` + office + `; deny all; auth_basic staff; auth_basic_user_file passwords;
      proxy_pass http://127.0.0.1:3000;
    }
    location /own-limit { limit_req zone=own; proxy_pass http://127.0.0.1:3000; }
    location / { proxy_pass http://127.0.0.1:3000; }
  }
}`

func showOrigin(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto"), "://", r.Host, r.RequestURI)
	fmt.Fprint(w, " for ", r.Header.Get("X-Forwarded-For"))
}

func TestAnExistingSiteKeepsItsRules(t *testing.T) {
	t.Parallel()
	s, app := startStore(t), startApp(t, showOrigin)
	s.putPolicy(t, "web", siteLimit, "")
	start := func(upstream string) string {
		dir := t.TempDir()
		writeFile(t, dir+"/passwords", "ann:{PLAIN}right\n")
		return runNginx(t, dir, replace(t, existingSite, "127.0.0.1:3000", upstream)).addr
	}
	const session = "Cookie: session=good"
	limited := start(s.startEdge(t, app, "web", trustNginx).addr)
	compare(t, start(app), limited, []probe{
		{stranger, "/admin", "", []string{"status 401"}},
		{stranger, "/admin", password, []string{"status 200"}},
		{office, "/admin", "", []string{"status 200"}},
		{stranger, "/", "", []string{"status 401"}},
		{stranger, "/a", session, []string{"max-age", "shop.example/a for " + stranger}},
		{stranger, "/a", session + "\nX-Forwarded-Proto: forged", []string{"http://"}},
		{stranger, "/files/missing", session, []string{"status 404", "our own page"}},
		{stranger, "/own-limit", session, []string{"status 200"}},
		{stranger, "/own-limit", session, []string{"status 503"}},
	})
	wantLimit(t, limited, "/admin", password, "X-Forwarded-For: FORGED")
	wantLimit(t, limited, "/", session)
}

// handlers is the content of a server block that nginx can't replace with one proxy_pass.
const handlers = `
    server_name shop.example;
    root DIR;
    add_header Strict-Transport-Security max-age=31536000 always;
    location /admin {
      satisfy any; allow ` + office + `; deny all; auth_basic staff; auth_basic_user_file DIR/passwords;
    }
    location /api/ { proxy_pass http://backends; proxy_set_header X-Forwarded-For $remote_addr; }
    location / { try_files $uri $uri/ /index.php; }
    location ~ \.php$ {
      try_files $uri /index.php;
      fastcgi_param SCRIPT_FILENAME $document_root$fastcgi_script_name; fastcgi_param REQUEST_METHOD $request_method;
      fastcgi_param REQUEST_URI $request_uri; fastcgi_param REMOTE_ADDR $remote_addr;
      fastcgi_param SERVER_NAME $server_name; fastcgi_param SERVER_PORT $server_port;
      fastcgi_param REQUEST_SCHEME $scheme; fastcgi_param HTTPS $https if_not_empty;
      fastcgi_pass FPM;
    }`

const script = `<?php $s = $_SERVER;
echo "$s[REQUEST_SCHEME]://$s[SERVER_NAME]:$s[SERVER_PORT]$s[REQUEST_URI] for $s[REMOTE_ADDR] ", $s["HTTPS"] ?? "off";`

func startPHP(t *testing.T, dir string) (addr string) {
	program := "php-fpm"
	if versions, _ := filepath.Glob("/usr/sbin/php-fpm*"); versions != nil { // Debian adds the version to the name
		program = versions[0]
	}
	testutil.NeedProgram(t, program)
	addr = process.FreeAddr()
	writeFile(t, dir+"/fpm.conf",
		"[global]\nerror_log="+dir+"/fpm.log\n[www]\nlisten="+addr+"\npm=static\npm.max_children=1\n")
	php := run(t, addr, program, "-n", "--nodaemonize", "--allow-to-run-as-root", "-y", dir+"/fpm.conf")
	t.Cleanup(func() { // only the master can stop its worker
		php.Signal(syscall.SIGTERM)
		php.EndsWithin(time.Minute)
	})
	return addr
}

// startTwoServers follows the page's steps for a site's server block. The edge must forward to inner. before starts the
// http block, after follows the site, and oldNew edits the public server.
func startTwoServers(t *testing.T, e *edge, inner, before, site, after string, oldNew ...string) (addr string) {
	site = "server {" + replace(t, block(t, "set_real_ip_from"), "127.0.0.1:3000", inner) + site + "}"
	return startNginx(t, e.addr, append(oldNew, "\nhttp {", before+block(t, "map $http_host")+site+after,
		`proxy_set_header Host "$http_host ";`, block(t, "X-Forwarded-Port"))...).addr
}

func TestTheStepsForFilesFastCGIAndSeveralBackends(t *testing.T) {
	t.Parallel()
	s, dir, inner := startStore(t), t.TempDir(), process.FreeAddr()
	s.putPolicy(t, "web", siteLimit, "")
	for name, text := range map[string]string{
		"index.php": script, "docs/index.html": "a file", "admin/index.html": "secret",
		"passwords": "ann:{PLAIN}right\n",
	} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	backend := func(name string) string {
		return startApp(t, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, name, " for ", r.Header.Get("X-Forwarded-For"))
		})
	}
	upstream := fmt.Sprintf("\nhttp { upstream backends { server %s; server %s; }\n", backend("A"), backend("B"))
	site := replace(t, handlers, "DIR", dir, "FPM", startPHP(t, dir))
	const public = "server { listen 8080; absolute_redirect off;"
	before := runNginx(t, t.TempDir(), "events {}"+upstream+public+site+"}}").addr

	e := s.startEdge(t, inner, "web", trustNginx)
	site = replace(t, site, "fastcgi_pass", block(t, "fastcgi_param HTTPS")+"fastcgi_pass")
	otherSite := "server { listen " + inner + "; server_name other.example; return 418; }"
	after := startTwoServers(t, e, inner, upstream, site, otherSite,
		"location / {", "server_name shop.example; location / {")

	compare(t, before, after, []probe{
		{stranger, "/docs/", "", []string{"a file", "max-age"}},
		{stranger, "/docs", "", []string{"status 301"}},
		{stranger, "/admin/", "X-Forwarded-For: " + office, []string{"status 401"}},
		{stranger, "/admin/", password, []string{"secret"}},
		{office, "/admin/", "", []string{"secret"}},
		{stranger, "/a?b", "X-Forwarded-Proto: https", []string{"http://shop.example:PORT/a?b", stranger + " off"}},
		{stranger, "/missing.php", "", []string{"status 200"}},
		{stranger, "/api/", "", []string{"A for " + stranger}},
		{stranger, "/api/", "", []string{"B for " + stranger}},
	})
	afterTLS := get(e.addr, "/a.php", "X-Forwarded-For: 192.0.2.1", "X-Forwarded-Proto: https", "X-Forwarded-Port: 443")
	testutil.Equal(t, "behind TLS", afterTLS.body, "https://shop.example:443/a.php for 192.0.2.1 on")

	conn, err := net.Dial("tcp", after)
	testutil.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "GET http://shop.example/docs/ HTTP/1.0\r\nHost: other.example\r\n\r\n")
	twoHosts, err := io.ReadAll(conn)
	testutil.Must(t, err)
	testutil.Contains(t, "a request that names two sites", string(twoHosts), "a file")
	for _, path := range []string{"/docs/", "/a", "/api/"} {
		wantLimit(t, after, path)
	}
}

func TestAHealthCheckNeedsNoHost(t *testing.T) {
	t.Parallel()
	s, app, inner := startStore(t), startApp(t, showOrigin), process.FreeAddr()
	check := func(addr string) string {
		conn, err := net.Dial("tcp", addr)
		testutil.Must(t, err)
		defer conn.Close()
		fmt.Fprint(conn, "OPTIONS / HTTP/1.0\r\n\r\n") // as HAProxy's "option httpchk"
		text, err := io.ReadAll(conn)
		testutil.Must(t, err)
		return string(text)
	}
	pass := "location / { proxy_pass http://" + app + "; }"
	for name, addr := range map[string]string{
		"without the edge": runNginx(t, t.TempDir(), "events {}\nhttp { server { listen 8080; "+pass+" } }").addr,
		"the example":      startNginx(t, s.startEdge(t, app, "ample", trustNginx).addr).addr,
		"two servers":      startTwoServers(t, s.startEdge(t, inner, "ample", trustNginx), inner, "\nhttp {", pass, ""),
	} {
		testutil.Contains(t, name, check(addr), "200 OK", "://"+app+"/")
	}
}

func TestThePagesExemptionsNeverReachTheApplication(t *testing.T) {
	t.Parallel()
	s, dir := startStore(t), t.TempDir()
	s.putPolicy(t, "web", siteLimit, "")
	const program = `<?php echo "the application";`
	for name, text := range map[string]string{
		"index.php": program, "static/plugin.php": program, "static/dir.css/index.php": program,
		"static/site.css": "a file", "static/debug.log": "secret",
	} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	php := `location ~ \.php(/|$) { fastcgi_pass ` + startPHP(t, dir) + `; fastcgi_param REQUEST_METHOD GET;
		fastcgi_param SCRIPT_FILENAME ` + dir + `/index.php; }`
	exempt := regexp.MustCompile("`--proxy-exempt '(.*?)'`").FindStringSubmatch(testutil.ReadFile(t, page))[1]
	for _, frontController := range []string{
		`location / { try_files $uri $uri/ /index.php?$args; }`,
		`location ~ \.css$ { try_files $uri /index.php?$args; } location / { rewrite ^ /index.php; }`,
		`error_page 403 404 = /index.php;`,
		`if (!-f $request_filename) { rewrite ^ /index.php last; }`,
	} {
		inner := process.FreeAddr()
		e := s.startEdge(t, inner, "web", trustNginx, "--proxy-exempt", exempt)
		site := block(t, "location ^~ /static/") + "root " + dir + "; index index.php;" + php + frontController
		addr := startTwoServers(t, e, inner, "\nhttp {", site, "")
		testutil.Equal(t, "a page", get(addr, "/page").body, "the application")
		for path, want := range map[string]string{
			"/static/site.css": "a file", "/healthz": "",
			"/static/": "Not found", "/static/x": "Not found", "/static/x.css": "Not found",
			"/static/dir.css": "Not found", "/static/plugin.php": "Not found", "/static/plugin.php/x.css": "Not found",
			"/static/debug.log": "Not found",
		} {
			res := get(addr, path+"?rest_route=/users")
			testutil.Equal(t, path+" with "+frontController, res.body, want)
			testutil.Equal(t, "the limit of "+path, res.header.Get("RateLimit"), "")
		}
		wantLimit(t, addr, "/page")
	}
}
