package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTokenNeedsTLSOrLoopback(t *testing.T) {
	connect := func(endpoint string, opts ...client.Option) error {
		opts = append(opts, client.WithToken("rls_secret"))
		c, err := client.New([]string{"http://127.0.0.1:8101", endpoint}, opts...)
		if err == nil {
			c.Close()
		}
		return err
	}
	for _, safe := range []string{"https://10.0.0.1:8101", "http://[::1]:8101", "http://localhost:8101"} {
		wantError(t, safe, connect(safe))
	}
	for _, unsafe := range []string{"http://10.0.0.1:8101", "http://rlstore:8101", "http://localhost.example.com"} {
		err := connect(unsafe)
		wantError(t, unsafe, err, client.ErrInvalidRequest)
		testutil.Contains(t, unsafe, fmt.Sprint(err), "WithPlainToken")
		testutil.Equal(t, unsafe+": the error shows the token", strings.Contains(fmt.Sprint(err), "secret"), false)
		wantError(t, unsafe+" with WithPlainToken", connect(unsafe, client.WithPlainToken()))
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
			opts = append(opts, client.WithToken("rls_secret"), client.WithTimeout(time.Minute))
			c := newClient(t, []string{s.URL}, opts...)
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

// A node can advertise an address in plaintext. Then the others forward takes to it.
func TestTokenIsNotSentToPlaintextAddressOfAnotherNode(t *testing.T) {
	f := newFake(t)
	f.urls[1] = "http://localhost"
	c := newClient(t, f.urls[1:2], client.WithToken(f.store.Token(api.RoleAdmin)),
		withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			testutil.Equal(t, "host", r.URL.Host, "localhost")
			return f.RoundTrip(r)
		})))
	wantAllowed(t, c, "k")
	if _, err := c.Drain(t.Context(), "2"); err == nil || !strings.Contains(err.Error(), "http://n2") {
		t.Errorf("drain: got %v, want an error that names the address", err)
	}
}

func TestTokenFileCanBeReplacedWithoutRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) { testutil.Must(t, os.WriteFile(file, []byte(token+"\n"), 0o600)) }
	_, err := client.New([]string{"localhost"}, client.WithTokenFile(file))
	wantError(t, "a missing file", err, os.ErrNotExist)
	write("two words")
	_, err = client.New([]string{"localhost"}, client.WithTokenFile(file))
	wantError(t, "two words", err, client.ErrInvalidRequest)

	store := rltest.New(t, apiPolicy)
	write("rls_revoked")
	c := store.Client(client.WithTokenFile(file))
	write(store.Token(api.RoleTake))
	wantAllowed(t, c, "k")
	testutil.Equal(t, "remaining", remaining(t, c, "api", "k"), 999)
}

func TestRejectedTokenIsReportedAtOnce(t *testing.T) {
	withStore(t, apiPolicy, func(t *testing.T, store *rltest.Store) {
		store.Token(api.RoleTake)
		up := &link{next: store}
		nodes := roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "down" {
				return nil, syscall.ECONNREFUSED
			}
			return up.RoundTrip(r)
		})
		// The outage fallback must not hide the mistake, even if another node is down.
		c := newClient(t, []string{"https://up", "https://down"}, withTransport(nodes),
			client.WithToken("rls_wrong"), client.WithUnavailable(client.Open))
		for i := range int64(10) {
			wantError(t, "take", takeWithin(time.Minute, c, "k"), client.ErrUnauthorized)
			testutil.Equal(t, "requests", up.requests.Load(), i+1)
		}
	})
}

func TestTokenIsSentOverTLS(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"version":%q,"added_later":true}`, r.Header.Get("Authorization"))
	}))
	defer s.Close()
	trust := s.Client().Transport.(*http.Transport).TLSClientConfig
	v, err := newClient(t, []string{s.URL}, client.WithTLS(trust), client.WithToken("secret")).Version(longDeadline(t))
	testutil.Must(t, err)
	testutil.Equal(t, "the header that the node got", v.Version, "Bearer secret")
}

func TestAByteOrderMarkIsNoPartOfAToken(t *testing.T) {
	store := rltest.New(t, apiPolicy)
	text := "\ufeff" + store.Token(api.RoleTake) + "\r\n"
	file := filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(file, []byte(text), 0o600))
	wantAllowed(t, store.Client(client.WithTokenFile(file)), "k")
	wantAllowed(t, store.Client(client.WithToken(strings.TrimSpace(text))), "k")

	testutil.Must(t, os.WriteFile(file, []byte(testutil.UTF16("rls_secret")), 0o600))
	_, err := client.New([]string{"localhost"}, client.WithTokenFile(file))
	testutil.Contains(t, "the error for UTF-16", fmt.Sprint(err), "UTF-8")
}
