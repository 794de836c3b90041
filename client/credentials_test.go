package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func TestTokenNeedsTLSOrLoopback(t *testing.T) {
	for endpoint, ok := range map[string]bool{
		"https://10.0.0.1:8101": true, "http://127.0.0.1:8101": true, "http://[::1]:8101": true, "http://localhost:8101": true,
		"http://10.0.0.1:8101": false, "http://rlstore:8101": false, "http://localhost.example.com": false,
	} {
		c, err := client.New([]string{"http://127.0.0.1:8101", endpoint}, client.WithToken("rls_secret"))
		if ok != (err == nil) {
			t.Errorf("%s: got %v, want success=%v", endpoint, err, ok)
		}
		if !ok && (!errors.Is(err, client.ErrInvalidRequest) ||
			!strings.Contains(err.Error(), "WithPlainToken") || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: got %v, want ErrInvalidRequest that suggests WithPlainToken and hides the token", endpoint, err)
		}
		if c != nil {
			c.Close()
		}
		if c, err = client.New([]string{endpoint}, client.WithToken("rls_secret"), client.WithPlainToken()); err != nil {
			t.Errorf("%s: %v", endpoint, err)
		} else {
			c.Close()
		}
	}
}

// hostCounter counts requests by host, and sends them all to the same server.
type hostCounter struct {
	seen map[string]*atomic.Int32
	to   string
}

func (h hostCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	if n := h.seen[r.URL.Host]; n != nil {
		n.Add(1)
	}
	r = r.Clone(r.Context())
	r.URL.Host = h.to
	return http.DefaultTransport.RoundTrip(r)
}

// A node can advertise an address in plaintext. Then the others forward takes to it.
func TestTokenIsNotSentToPlaintextAddressOfAnotherNode(t *testing.T) {
	f := newFake(t, 2, 2)
	f.advertised = map[int]string{0: "http://n1.test", 1: "http://n2.test"}
	h := hostCounter{map[string]*atomic.Int32{"n1.test": {}, "n2.test": {}}, strings.TrimPrefix(f.nodes[0].URL, "http://")}
	c := newClient(t, []string{f.nodes[0].URL}, client.WithToken("rls_secret"), withTransport(h))
	for shard := range uint32(2) {
		expectAllowed(t, c, f.keyIn(shard+1, 0))
	}
	if _, err := c.Drain(t.Context(), "n2"); err == nil || !strings.Contains(err.Error(), "http://n2.test") {
		t.Errorf("drain: got %v, want an error that names the address", err)
	}
	for host, n := range h.seen {
		if n.Load() > 0 {
			t.Errorf("%s got %d requests with the token", host, n.Load())
		}
	}
}

// While a cluster moves to TLS, its nodes still advertise http.
func TestHTTPSEndpointsMakeAllAddressesHTTPS(t *testing.T) {
	f := newFakeWithoutNodes(t, 2, 2)
	f.advertised = map[int]string{}
	for n := range 2 {
		s := httptest.NewTLSServer(f.handler(n))
		t.Cleanup(s.Close)
		f.nodes = append(f.nodes, s)
		f.advertised[n] = strings.Replace(s.URL, "https:", "http:", 1)
	}
	trust := f.nodes[0].Client().Transport.(*http.Transport).TLSClientConfig
	c := newClient(t, []string{f.nodes[0].URL}, client.WithToken("rls_secret"), client.WithTLS(trust))
	for shard := range uint32(2) {
		expectAllowed(t, c, f.keyIn(shard+1, 0))
	}
	if f.direct != f.batches {
		t.Errorf("only %d of %d batches went to the leader", f.direct, f.batches)
	}
}

// Go's HTTP client would send the token again to another port of the same machine.
func TestRedirectsDoNotTakeTheTokenElsewhere(t *testing.T) {
	var stolen atomic.Int32
	thief := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { stolen.Add(1) }))
	t.Cleanup(thief.Close)
	for _, status := range []int{http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect} {
		s := httptest.NewServer(http.RedirectHandler(thief.URL, status))
		t.Cleanup(s.Close)
		for _, opts := range [][]client.Option{nil, {client.WithHTTPClient(http.DefaultClient)}} {
			c := newClient(t, []string{s.URL}, append(opts, client.WithToken("rls_secret"), client.WithTimeout(time.Minute))...)
			_, take := c.Take(t.Context(), "api", "k", 1)
			_, list := c.Policies(t.Context())
			for _, err := range []error{take, list} {
				if !errors.Is(err, client.ErrInvalidRequest) || !strings.Contains(err.Error(), thief.URL) {
					t.Errorf("%d: got %v, want ErrInvalidRequest that names the target", status, err)
				}
			}
			c.Close()
		}
	}
	if n := stolen.Load(); n > 0 {
		t.Errorf("%d requests were redirected", n)
	}
}

// tokenGuard is a fake that accepts only one token.
type tokenGuard struct {
	http.Handler
	token  atomic.Value
	denied atomic.Int32
}

func (g *tokenGuard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != "Bearer "+g.token.Load().(string) {
		g.denied.Add(1)
		writeProblem(w, api.NewProblem(api.Unauthorized, "the token is unknown or has expired"))
		return
	}
	g.Handler.ServeHTTP(w, r)
}

func newGuardedFake(t *testing.T, token string) (f *fake, g *tokenGuard, url string) {
	f = newFake(t, 1, 1)
	g = &tokenGuard{Handler: f.handler(0)}
	g.token.Store(token)
	s := httptest.NewServer(g)
	t.Cleanup(s.Close)
	f.advertised = map[int]string{0: s.URL}
	return f, g, s.URL
}

func TestTokenFileCanBeReplacedWithoutRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := client.New([]string{"http://127.0.0.1:1"}, client.WithTokenFile(file)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file: got %v, want ErrNotExist", err)
	}
	write("two words")
	if _, err := client.New([]string{"http://127.0.0.1:1"}, client.WithTokenFile(file)); !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("two words: got %v, want ErrInvalidRequest", err)
	}
	write("first")
	f, g, url := newGuardedFake(t, "first")
	c := newClient(t, []string{url}, client.WithTokenFile(file))
	expectAllowed(t, c, "k")
	g.token.Store("second")
	write("second")
	expectAllowed(t, c, "k")
	_, err := c.PutPolicy(t.Context(), api.Policy{Name: "p", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Second)}}})
	if err != nil {
		t.Error(err)
	}
	if n := f.spent("k"); n != 2 {
		t.Errorf("charged %d tokens, want 2", n)
	}
}

func TestRejectedTokenIsReportedAtOnce(t *testing.T) {
	_, g, url := newGuardedFake(t, "right")
	down := httptest.NewServer(nil)
	down.Close()
	// The failure rule must not hide the mistake, even if another node is down.
	c := newClient(t, []string{url, down.URL}, client.WithToken("wrong"),
		client.WithUnavailable(client.Open), client.WithTimeout(time.Minute))
	for i := range int32(10) {
		_, err := c.Take(t.Context(), "api", "k", 1)
		if !errors.Is(err, client.ErrUnauthorized) || err.Error() != "rlstore: the token is unknown or has expired" {
			t.Errorf("got %v, want ErrUnauthorized with the node's explanation", err)
		}
		if n := g.denied.Load(); n != i+1 {
			t.Errorf("%d requests for %d takes, want one each", n, i+1)
		}
	}
	for _, err := range c.Events(t.Context()) {
		if !errors.Is(err, client.ErrUnauthorized) {
			t.Errorf("got %v, want ErrUnauthorized", err)
		}
	}
}

func TestTokenIsSentOverTLS(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			writeProblem(w, api.NewProblem(api.Unauthorized, "no"))
			return
		}
		w.Write([]byte(`{"version":"v1","added_later":true}`))
	}))
	defer s.Close()
	trust := s.Client().Transport.(*http.Transport).TLSClientConfig
	for token, want := range map[string]error{"secret": nil, "": client.ErrUnauthorized} {
		c := newClient(t, []string{s.URL}, client.WithTLS(trust), client.WithToken(token))
		if v, err := c.Version(t.Context()); !errors.Is(err, want) || err == nil && v.Version != "v1" {
			t.Errorf("got %+v, %v; want version v1 or the error %v", v, err, want)
		}
		if want != nil {
			if _, err := c.Take(t.Context(), "api", "k", 1); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		c.Close()
	}
}
