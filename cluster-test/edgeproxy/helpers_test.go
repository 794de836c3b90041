//go:build check

package edgeproxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	page    = "../../docs/edge-proxy.md"
	example = "../../deploy/proxies/nginx/nginx.conf"
)

var build = sync.OnceValues(func() (string, error) { return process.Build("cmd/rlstore") })

// store is a node with the policy "ample", which denies nothing.
type store struct {
	*process.Node
	bin   string
	admin *client.Client
}

func startStore(t testing.TB) store {
	bin, err := build()
	testutil.Must(t, err)
	nodes := process.NewCluster(bin, t.TempDir(), 1, "--shards=1").Run(t)
	s := store{nodes[0], bin, process.NewClient(t, nodes.URLs(), client.WithTimeout(time.Minute))}
	s.putPolicy(t, "ample", 100_000_000, "")
	return s
}

// putPolicy adds a policy whose buckets refill too slowly for a test to notice.
func (s store) putPolicy(t testing.TB, name string, limit int, more string) {
	const doc = "limits: [{rate: %d, per: 8760h}]\ncheck: {key: [secret:X-Api-Key, address]}\n%s"
	_, err := s.admin.PutPolicyYAML(t.Context(), name, fmt.Appendf(nil, doc, limit, more))
	testutil.Must(t, err)
}

// run starts a program, and waits until it listens on addr.
func run(t testing.TB, addr, program string, args ...string) *process.Process {
	log := filepath.Join(t.TempDir(), "log")
	p, err := process.Start(exec.Command(program, args...), log)
	testutil.Must(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("the log of %s ends with:\n%s", program, process.Log(log).Tail(0, 10))
		}
	})
	testutil.Must(t, p.WaitFor(t.Context(), time.Minute, func(context.Context) error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	}))
	return p
}

type edge struct {
	*process.Process
	addr, api string
	command   []string
}

const trustNginx = "--proxy-trust=127.0.0.1"

func (s store) startEdge(t testing.TB, app, policies string, flags ...string) *edge {
	e := &edge{addr: process.FreeAddr(), api: process.FreeAddr()}
	e.command = append([]string{
		s.bin, "edge", "--endpoints", s.URL(), "--timeout=1m", "--http-addr", e.api,
		"--proxy-addr", e.addr, "--proxy-to", "http://" + app, "--proxy-policies", policies,
	}, flags...)
	e.start(t)
	return e
}

func (e *edge) start(t testing.TB) {
	e.Process = run(t, e.addr, e.command[0], e.command[1:]...)
	testutil.Eventually(t, "the edge is ready", func() bool { return get(e.api, "/readyz").status == http.StatusOK })
}

type nginx struct {
	*process.Process
	addr string
}

// startNginx runs the shipped example in front of upstream, after replacing pairs of old and new text in it.
func startNginx(t testing.TB, upstream string, oldNew ...string) nginx {
	config := replace(t, testutil.ReadFile(t, example), oldNew...)
	return runNginx(t, t.TempDir(), strings.ReplaceAll(config, "127.0.0.1:8090", upstream))
}

// runNginx runs a configuration that listens on port 8080, but gives it another one.
func runNginx(t testing.TB, dir, config string) nginx {
	testutil.NeedProgram(t, "nginx")
	addr := process.FreeAddr()
	config = replace(t, config, "listen 8080", "listen "+addr, "\nhttp {", `
		http { access_log off; client_body_temp_path body; proxy_temp_path proxy;
		fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;`)
	writeFile(t, dir+"/nginx.conf", config)
	const oneProcess = "daemon off; master_process off; pid pid;" // so that no worker outlives the test
	return nginx{run(t, addr, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr", "-g", oneProcess), addr}
}

// replace replaces pairs of old and new text. Each old text must occur, so that a changed example can't go unnoticed.
func replace(t testing.TB, text string, oldNew ...string) string {
	t.Helper()
	for pair := range slices.Chunk(oldNew, 2) {
		testutil.Contains(t, "the configuration", text, pair[0])
	}
	return strings.NewReplacer(oldNew...).Replace(text)
}

func writeFile(t testing.TB, path, text string) {
	testutil.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	testutil.Must(t, os.WriteFile(path, []byte(text), 0o600))
}

func startApp(t testing.TB, handler http.HandlerFunc) (addr string) {
	app := httptest.NewServer(handler)
	t.Cleanup(app.Close)
	return app.Listener.Addr().String()
}

func sayOK(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	io.WriteString(w, "ok")
}

// response has the status 0 and the error as its body if the request failed.
type response struct {
	status int
	header http.Header
	body   string
}

var newConnections = &http.Transport{DisableKeepAlives: true}

func get(addr, path string, headers ...string) response {
	return send(newConnections, http.MethodGet, addr, path, nil, headers...)
}

// send sends a request for shop.example. headers are like "Name: value".
func send(via *http.Transport, method, addr, path string, body io.Reader, headers ...string) response {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, method, "http://"+addr+path, body)
	if path != "/readyz" {
		r.Host = "shop.example"
	}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	res, err := via.RoundTrip(r)
	if err != nil {
		return response{body: err.Error()}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{res.StatusCode, res.Header, string(text)}
}

// keepSending runs request in a loop for each of n callers, until the returned function is called.
func keepSending(n int, request func(via *http.Transport)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var callers sync.WaitGroup
	for range n {
		callers.Go(func() {
			via := new(http.Transport)
			defer via.CloseIdleConnections()
			for ctx.Err() == nil {
				request(via)
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}
