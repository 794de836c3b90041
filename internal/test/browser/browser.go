//go:build unix

// Package browser checks that a page from another origin can call a limited API, in Chromium.
package browser

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// An API must allow Limit requests for each X-Api-Key, and no more within an hour. Its application must answer every method below
// /work/ with Work.
const (
	Limit = 2
	Work  = "work done"
)

// script calls each API once too often. Each path needs a preflight of its own.
const script = `<script type="module">
const [apis, key, limit] = %s, seen = {};
for (const [name, url] of Object.entries(apis)) {
  seen[name] = [];
  for (let i = 0; i <= limit; i++) {
    const headers = { "X-Api-Key": key + name, "Content-Type": "application/json" };
    const describe = async (r) => r.ok ? await r.text() :
      [r.status, r.headers.get("Retry-After") > 0, r.headers.has("RateLimit")].join(" ");
    seen[name].push(await fetch(url + "/work/" + i, { method: "PUT", headers, body: "{}" }).then(describe, String));
  }
}
await fetch("/seen", { method: "POST", body: JSON.stringify(seen) });
</script>`

// A Page is served at Origin until the test ends.
type Page struct {
	Origin string

	t    *testing.T
	html atomic.Pointer[string]
	seen atomic.Pointer[map[string][]string] // by API
}

// NewPage skips the test if there is no Chromium.
func NewPage(t *testing.T) *Page {
	testutil.NeedProgram(t, "chromium")
	p := &Page{t: t}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, *p.html.Load()) })
	mux.HandleFunc("POST /seen", func(_ http.ResponseWriter, r *http.Request) {
		var seen map[string][]string
		if err := json.NewDecoder(r.Body).Decode(&seen); err != nil {
			t.Error(err)
		}
		p.seen.Store(&seen)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p.Origin = server.URL
	return p
}

// Check calls the APIs, which are URLs by name. It fails the test unless the page gets its answers and can read a denial, or if a
// request that claims to be a preflight gets work done for free.
func (p *Page) Check(apis map[string]string) {
	t, key := p.t, rand.Text()
	arguments, err := json.Marshal([]any{apis, key, Limit})
	testutil.Must(t, err)
	p.html.Store(new(fmt.Sprintf(script, arguments)))
	seen := p.open()
	for name, url := range apis {
		got := strings.Join(seen[name], ", ")
		testutil.Equal(t, "what the page sees of "+name, got, strings.Repeat(Work+", ", Limit)+"429 true true")
		for _, method := range []string{"OPTIONS", "POST"} {
			for _, header := range []http.Header{
				{"Origin": {p.Origin}, "Access-Control-Request-Method": {"PUT"}},
				{"Origin": {"https://other.example"}, "Access-Control-Request-Method": {"PUT"}},
				{"Origin": {p.Origin}, "Access-Control-Request-Method": {""}},
				{"Access-Control-Request-Method": {"PUT"}},
				{"Origin": {p.Origin}},
			} {
				header.Set("X-Api-Key", key+name)
				if strings.Contains(p.send(method, url+"/work/0", header), Work) {
					t.Errorf("%s works without a token for %s with %v", name, method, header)
				}
			}
		}
	}
}

// open runs the page's script.
func (p *Page) open() map[string][]string {
	profile, err := os.MkdirTemp("", "browser") // Chromium's helpers may outlive it by a moment, so removing this can fail
	testutil.Must(p.t, err)
	defer os.RemoveAll(profile)
	cmd := exec.Command("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--no-proxy-server",
		"--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		"--remote-debugging-port=0", "--user-data-dir="+profile, p.Origin)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	testutil.Must(p.t, cmd.Start())
	defer func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
	}()
	testutil.Eventually(p.t, "the page has called each API", func() bool { return p.seen.Load() != nil })
	return *p.seen.Swap(nil)
}

func (p *Page) send(method, url string, header http.Header) (body string) {
	request, err := http.NewRequest(method, url, strings.NewReader("{}"))
	testutil.Must(p.t, err)
	request.Header, request.Close = header, true
	response, err := http.DefaultClient.Do(request)
	testutil.Must(p.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testutil.Must(p.t, err)
	return string(text)
}
