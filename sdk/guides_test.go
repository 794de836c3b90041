//go:build check

package sdk

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rs/cors"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/browser"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A guide runs the code blocks of a page in docs, with a cluster.
type guide struct {
	t       *testing.T
	page    string
	cluster *cluster
	dir     string // has the modules of Node.js
	python  string
}

func openGuide(t *testing.T, page string, nodes int) *guide {
	needNodePackage(t)
	python := needPython(t, "h11", "httpx", "starlette", "uvicorn", "django", "gunicorn")
	g := &guide{t, testutil.ReadFile(t, "../docs/"+page), startCluster(t, nodes, false), t.TempDir(), python}
	testutil.Must(t, os.MkdirAll(filepath.Join(g.dir, "node_modules"), 0o700))
	link(t, g.dir, "rlstore", "python/src/rlstore")
	link(t, g.dir, "node_modules/rlstore", "node")
	for _, name := range []string{"express", "cors", "fastify", "@fastify"} {
		link(t, g.dir, "node_modules/"+name, "node/node_modules/"+name)
	}
	return g
}

// blocks returns the page's code in a language that begins with a prefix.
func (g *guide) blocks(language, prefix string) (code string) {
	pattern := regexp.MustCompile("(?s)```" + language + "\n(" + regexp.QuoteMeta(prefix) + ".*?)```")
	for _, m := range pattern.FindAllStringSubmatch(g.page, -1) {
		code += m[1]
	}
	if code == "" {
		g.t.Fatalf("the page has no block of %s that begins with %q", language, prefix)
	}
	return code
}

// wantGoIn checks that a file of this package has the page's Go, whatever its indentation.
func (g *guide) wantGoIn(file string) {
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	testutil.Contains(g.t, file, squeeze(testutil.ReadFile(g.t, file)), squeeze(g.blocks("go", "")))
}

func (g *guide) write(name, text string) string {
	testutil.Must(g.t, os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o600))
	return name
}

func (g *guide) apply(policies string) {
	env := []string{"RLSTORE_ENDPOINTS=" + strings.Join(g.cluster.nodes.URLs(), ","), "RLSTORE_TOKEN=" + rootToken}
	testutil.EventuallyOK(g.t, "the policies are applied", func() error {
		_, err := command(g.dir, env, needBinary(g.t), "policy", "apply", "-f", g.write("policies.yaml", policies))
		return err
	})
}

func (g *guide) goClient() *client.Client {
	return process.NewClient(g.t, g.cluster.nodes.URLs(), client.WithToken(rootToken))
}

// nodeProgram and pythonProgram save code after the lines that make a client.
func (g *guide) nodeProgram(name, code string) string {
	const start = "import { Client } from 'rlstore';\n" +
		"const client = new Client({ endpoints: %q.split(','), token: %q, timeoutMs: 30000 });\n"
	return g.write(name+".mjs", fmt.Sprintf(start, strings.Join(g.cluster.nodes.URLs(), ","), rootToken)+code)
}

func (g *guide) pythonProgram(name, class, code string) string {
	const start = "import rlstore\nclient = rlstore.%s(%q, token=%q, timeout=30)\n"
	return g.write(name+".py", fmt.Sprintf(start, class, strings.Join(g.cluster.nodes.URLs(), ","), rootToken)+code)
}

// start runs a program until stop is called or the test ends.
func (g *guide) start(args ...string) (stop func()) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = g.dir
	log := filepath.Join(g.t.TempDir(), "log")
	running, err := process.Start(cmd, log)
	testutil.Must(g.t, err)
	stop = sync.OnceFunc(func() {
		if !running.Running() {
			g.t.Errorf("%v has ended: %v", args, running.Err())
		}
		running.Kill()
	})
	g.t.Cleanup(func() {
		if stop(); g.t.Failed() {
			g.t.Logf("%v printed:\n%.3000s", args, testutil.ReadFile(g.t, log))
		}
	})
	return stop
}

// serve starts a server, whose last argument is its port, and returns its URL.
func (g *guide) serve(args ...string) string {
	addr := process.FreeAddr()
	_, port, _ := net.SplitHostPort(addr)
	g.start(append(args, port)...)
	testutil.Eventually(g.t, fmt.Sprint(args, " listens"), func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return "http://" + addr
}

const (
	listenInExpress = `app.listen(process.argv[2], "127.0.0.1");`
	listenInWSGI    = `
import socketserver, sys, wsgiref.simple_server
class Server(socketserver.ThreadingMixIn, wsgiref.simple_server.WSGIServer):
    request_queue_size = 100
wsgiref.simple_server.make_server("127.0.0.1", int(sys.argv[1]), application, Server).serve_forever()
`
)

func TestPagesFromOtherOriginsCanCallEachMiddleware(t *testing.T) {
	page, g := browser.NewPage(t), openGuide(t, "browsers.md", 1)
	g.page = strings.NewReplacer(`{"https://app.example.com"}`, "{origin}", "https://app.example.com", page.Origin).Replace(g.page)
	g.wantGoIn("guides_test.go")
	g.apply(fmt.Sprintf("{name: api, limits: [{rate: %d, per: 24h}]}", browser.Limit))
	inNode := func(name, before, after string) string {
		code := fmt.Sprintf(`import { rateLimit } from "rlstore/%s"; const work = %q;
const options = { policy: "api", key: ({ headers }) => headers.get?.("X-Api-Key") ?? headers["x-api-key"] };
`, strings.TrimPrefix(strings.ToLower(name), "rlstore/"), browser.Work)
		return g.serve("node", g.nodeProgram(filepath.Base(name), code+before+"\n"+g.blocks("js", "// "+name)+after))
	}
	inPython := func(name, class, before, after string) string {
		code := fmt.Sprintf(`from rlstore.%s import RateLimitMiddleware, header
work, options = b%q, {"client": client, "policy": "api", "key": lambda r: rlstore.hashed(header(r, "X-Api-Key"))}
`, strings.ToLower(name), browser.Work)
		return g.serve(g.python, g.pythonProgram(name, class, code+before+"\n"+g.blocks("python", "# "+name)+after))
	}
	page.Check(map[string]string{
		"Go": serveWithCORS(t, g.goClient(), page.Origin),
		"Express": inNode("Express", `import express from "express"; const app = express(), limit = rateLimit(client, options);`,
			`app.use((_, response) => response.send(work));`+listenInExpress),
		"Fastify": inNode("Fastify", `import fastify from "fastify"; const app = fastify(), limit = rateLimit(client, options);`,
			`app.all("/work/:n", async () => work); await app.listen({ port: process.argv[2], host: "127.0.0.1" });`),
		"fetch": inNode("rlstore/fetch", `const limit = rateLimit(client, options, () => new Response(work));`, `
import express from "express";
const app = express().use(async ({ method, headers }, response) => {
  const answer = await handle(new Request("http://127.0.0.1", { method, headers }));
  response.writeHead(answer.status, Object.fromEntries(answer.headers)).end(await answer.text());
});`+listenInExpress),
		"ASGI": inPython("ASGI", "AsyncClient", `import sys, uvicorn
from starlette import applications, responses, routing
app = applications.Starlette(routes=[routing.Mount("/work", responses.Response(work))])
app.add_middleware(RateLimitMiddleware, **options)`, `uvicorn.run(app, port=int(sys.argv[1]))`),
		"WSGI": inPython("WSGI", "Client",
			`limit = RateLimitMiddleware(lambda _, start: start("200 OK", []) and [work], **options)`, listenInWSGI),
	})
}

func serveWithCORS(t *testing.T, c *client.Client, origin string) (url string) {
	limit := rlhttp.New(c, "api", rlhttp.WithKey(rlhttp.Hashed(rlhttp.ByHeader("X-Api-Key"))))
	mux := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, browser.Work) })
	handler := cors.New(cors.Options{
		AllowedOrigins: []string{origin},
		AllowedMethods: []string{"GET", "POST", "PUT", "PATCH", "DELETE"},
		AllowedHeaders: []string{"*"},
		ExposedHeaders: []string{"RateLimit", "RateLimit-Policy", "Retry-After"},
	}).Handler(limit(mux))
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestOnlyWrongPasswordsLockALoginOut(t *testing.T) {
	g := openGuide(t, "choose-a-policy.md", 1)
	g.apply(g.blocks("yaml", "# logins.yaml"))
	// No password is checked before the test opens the gate, so that attempts overlap.
	var gate sync.RWMutex
	checker := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		gate.RLock()
		defer gate.RUnlock()
	}))
	defer checker.Close()
	express := g.nodeProgram("login", `import express from "express"; const app = express();
const isKnownBrowser = (request) => request.headers.cookie === "known=1";
const passwordIsCorrect = (_, password) => fetch("`+checker.URL+`").then(() => password === "right");
`+g.blocks("js", "import")+`app.listen(...process.argv.slice(2));`)
	g.pythonProgram("login", "Client", `import django.conf, urllib.request
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
django.conf.settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
is_known_browser = lambda request, _: "known" in request.COOKIES
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
password_is_correct = lambda _, password: opener.open("`+checker.URL+`").close() or password == "right"
`+g.blocks("python", "import")+`urlpatterns, application = [path("login", login)], get_wsgi_application()`)
	gunicorn := []string{g.python, "-m", "gunicorn", "login:application", "--threads", "30", "--bind"}
	servers := map[string][2]string{ // the network and the address of each
		"express-tcp": {"tcp", process.FreeAddr()}, "express-unix": {"unix", filepath.Join(g.dir, "e")},
		"django-tcp": {"tcp", process.FreeAddr()}, "django-unix": {"unix", filepath.Join(g.dir, "d")},
	}
	host, port, _ := net.SplitHostPort(servers["express-tcp"][1])
	g.start("node", express, port, host)
	g.start("node", express, "./e")
	g.start(append(gunicorn, servers["django-tcp"][1])...)
	g.start(append(gunicorn, "unix:d")...)
	c := g.goClient()
	for name, server := range servers {
		dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial(server[0], server[1]) }
		testutil.Eventually(t, name+" listens", func() bool {
			conn, err := dial(t.Context(), "", "")
			return err == nil && conn.Close() == nil
		})
		proxy := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		const caller = "198.51.100.7"
		var spaces atomic.Int64 // each attempt spells the name differently
		try := func(password, cookie string) int {
			email := name + "@example.com" + strings.Repeat(" ", int(spaces.Add(1)))
			form := url.Values{"email": {email}, "password": {password}}
			request, _ := http.NewRequest("POST", "http://shop/login", strings.NewReader(form.Encode()))
			request.Header = http.Header{
				"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {cookie},
				"X-Forwarded-For": {"192.0.2.66, " + caller}, // the caller has forged the first
			}
			response, err := proxy.Do(request)
			if err != nil {
				t.Error(err)
				return 0
			}
			response.Body.Close()
			return response.StatusCode
		}
		testutil.Must(t, c.Reset(t.Context(), "login/attempts", caller))
		testutil.Must(t, c.Reset(t.Context(), "login/address", caller))

		gate.Lock()
		statuses := make(chan int, 25)
		for range cap(statuses) {
			go func() { statuses <- try("right", "known=1") }()
		}
		testutil.Eventually(t, name+" refuses all attempts but ten", func() bool { return len(statuses) >= cap(statuses)-10 })
		gate.Unlock()
		counts := map[int]int{}
		for range cap(statuses) {
			counts[<-statuses]++
		}
		testutil.Equal(t, name+": correct logins at once", fmt.Sprint(counts), "map[200:10 429:15]")
		testutil.Equal(t, name+": the next login", try("right", "known=1"), 200)

		testutil.Must(t, c.Reset(t.Context(), "login/address", caller))
		testutil.Eventually(t, "the pool has refilled after the guesses at the other servers", func() bool {
			s, err := c.Peek(t.Context(), "login/account", "nobody", client.Anonymous())
			testutil.Must(t, err)
			return len(s.Limits) == 2 && s.Limits[1].Remaining == s.Limits[1].Limit
		})
		var guesses []int
		for range 11 {
			guesses = append(guesses, try("wrong", ""))
		}
		testutil.Equal(t, name+": guesses", fmt.Sprint(guesses), fmt.Sprint(append(slices.Repeat([]int{403}, 10), 429)))
		attempts, err := c.Peek(t.Context(), "login/address", caller)
		testutil.Must(t, err)
		testutil.Between(t, name+": the attempts that the caller's address has left", attempts.Remaining, 9, 11)
		testutil.Equal(t, name+": the owner", try("right", "known=1"), 200)

		left := func(opts ...client.TakeOption) int64 {
			s, err := c.Peek(t.Context(), "login/account", name+"@example.com", opts...)
			testutil.Must(t, err)
			return s.Remaining
		}
		typos := []int{try("wrong", "known=1"), try("wrong", "known=1"), try("right", "known=1")}
		testutil.Equal(t, name+": the owner's typos", fmt.Sprint(typos), "[403 403 200]")
		testutil.Equal(t, name+": the owner's attempts after a login", left(), 10)
		_, err = c.RefundN(t.Context(), "login/account", name+"@example.com", 1, client.Anonymous())
		testutil.Must(t, err)
		testutil.Equal(t, name+": the owner without the cookie", try("right", ""), 200)
		testutil.Between(t, name+": the strangers' attempts after both logins", left(client.Anonymous()), 1, 2)
		testutil.Eventually(t, name+" stops endless correct logins", func() bool { return try("right", "known=1") == 429 })
	}
}
