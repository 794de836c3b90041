package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/util/lookup"
)

// The addresses of the name in these tests. Only the last one has a server.
var (
	refusing = testutil.OwnLoopback(2)
	dropping = testutil.OwnLoopback(3)
	frozen   = testutil.OwnLoopback(4)
	alive    = "127.0.0.1"
)

// behindDeadAddresses returns a node whose name has three dead addresses before that of server. It counts the
// connections that are begun to them.
func behindDeadAddresses(t *testing.T, server *httptest.Server, cfg Config) (*Node, *atomic.Int32) {
	t.Cleanup(server.Close)
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	neverAccepts, err := net.Listen("tcp", net.JoinHostPort(frozen, port))
	if err != nil {
		testutil.SkipOrFail(t, "this needs another loopback address: %v", err)
	}
	t.Cleanup(func() { neverAccepts.Close() })
	tasks := background.NewGroup()
	t.Cleanup(tasks.Close)
	transport, err := New(cfg, tasks)
	testutil.Must(t, err)
	t.Cleanup(transport.Close)
	transport.http.Transport.(*http.Transport).Proxy = nil
	transport.dialer.names = lookup.New(func(context.Context, string) ([]string, error) {
		return []string{refusing, dropping, frozen, alive}, nil
	})
	deadDials := new(atomic.Int32)
	transport.dialer.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		ip, _, _ := net.SplitHostPort(address)
		if ip != alive {
			deadDials.Add(1)
		}
		if ip == dropping {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	node, err := transport.NewNode(strings.Replace(server.URL, alive, "example.com", 1)) // as in the certificate
	testutil.Must(t, err)
	return node, deadDials
}

func TestANewClientGetsPastDeadAddressesAndRemembersThem(t *testing.T) {
	for _, kind := range []string{"http", "https", "a proxy that rejects pings"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var posts atomic.Int32
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Connection", "close")
				if r.Method != http.MethodPost {
					http.Error(w, "bad request", http.StatusBadRequest)
					return
				}
				posts.Add(1)
			}))
			server.Config.DisableGeneralOptionsHandler = kind != "http"
			var cfg Config
			if kind == "https" {
				server.StartTLS()
				cfg.TLS = server.Client().Transport.(*http.Transport).TLSClientConfig
			} else {
				server.Start()
			}
			node, deadDials := behindDeadAddresses(t, server, cfg)
			node.transport.dialer.headStart = time.Millisecond
			for range 3 {
				_, err := node.Do(t.Context(), &Request{Method: http.MethodPost, Path: "/v1/take"})
				testutil.Must(t, err)
				node.transport.dialer.headStart = time.Hour // so that a slow machine doesn't matter
			}
			testutil.Equal(t, "requests", posts.Load(), 3)
			testutil.Between(t, "connections to dead addresses", deadDials.Load(), 1, 3)
		})
	}
}

func TestADeadAddressHidesNoWrongCertificate(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	node, _ := behindDeadAddresses(t, server, Config{TLS: new(tls.Config)})
	maybeApplied, err := node.Do(t.Context(), &Request{Method: http.MethodPost, Path: "/v1/take"})
	if maybeApplied || !errors.As(err, new(*connerr.TLSError)) {
		t.Errorf("got %v (maybe applied: %t), want an error about the certificate", err, maybeApplied)
	}
}

func TestANewConnectionGoesToTheNamesNextAddress(t *testing.T) {
	d := newDialer(nil)
	d.headStart = time.Hour
	ips := []string{"127.0.0.3", "127.0.0.1", "127.0.0.2"}
	for _, want := range []string{"127.0.0.3", "127.0.0.1", "127.0.0.2", "127.0.0.3"} {
		for range 2 { // the second connection stays
			d.race(t.Context(), "name:1", ips, func(_ context.Context, ip string) (net.Conn, error) {
				testutil.Equal(t, "the address", ip, want)
				return nil, nil
			})
		}
		d.moveOn()
		d.moveOn() // another request has failed on the same address
	}
}

func TestASOCKSProxyWithTwoAddressesGetsNoPing(t *testing.T) {
	proxy, err := net.Listen("tcp", alive+":0")
	testutil.Must(t, err)
	defer proxy.Close()
	_, port, _ := net.SplitHostPort(proxy.Addr().String())
	d := newDialer(nil)
	d.names = lookup.New(func(context.Context, string) ([]string, error) { return []string{alive, alive}, nil })
	d.headStart = time.Hour
	transport := newHTTPTransport(d, nil)
	transport.Proxy = d.proxy(http.ProxyURL(&url.URL{Scheme: "socks5", Host: "proxy.invalid:" + port}))
	go (&http.Client{Transport: transport}).Get("http://node.invalid") // it fails when the proxy hangs up
	conn, err := proxy.Accept()
	testutil.Must(t, err)
	defer conn.Close()
	var version [1]byte
	_, err = conn.Read(version[:])
	testutil.Must(t, err)
	testutil.Equal(t, "the first byte", version[0], 5)
}
