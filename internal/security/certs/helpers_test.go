package certs

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// newCA creates a CA and the certificates of nodes. It returns the directory.
func newCA(t testing.TB, cluster string, nodes ...string) string {
	t.Helper()
	dir := t.TempDir()
	testutil.Must(t, CreateCA(dir))
	for _, n := range nodes {
		testutil.Must(t, CreateNode(dir, n, cluster, []string{n}))
	}
	return dir
}

func open(t testing.TB, dir, cluster string) *Store {
	t.Helper()
	s, err := Open(Files{Dir: dir, ClusterName: cluster, Host: "localhost"}, slog.New(slog.DiscardHandler))
	testutil.Must(t, err)
	return s
}

// exchange connects to a listener that echoes, and returns an error if nothing comes back.
func exchange(t testing.TB, client func(addr string) (net.Conn, error), server func(net.Listener) net.Listener) error {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer l.Close()
	serving.Go(func() {
		wrapped := server(l)
		for {
			c, err := wrapped.Accept()
			if err != nil {
				return
			}
			c.SetDeadline(time.Now().Add(time.Minute))
			io.CopyN(c, c, 5)
			c.Close()
		}
	})
	c, err := client(l.Addr().String())
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(c, "hello"); err != nil {
		return err
	}
	_, err = io.ReadFull(c, make([]byte, 5))
	return err
}

func dialPlain(addr string) (net.Conn, error) { return net.Dial("tcp", addr) }

func dialTLS(conf *tls.Config) func(string) (net.Conn, error) {
	return func(addr string) (net.Conn, error) { return tls.Dial("tcp", addr, conf) }
}

func listenTLS(conf *tls.Config, migrate bool) func(net.Listener) net.Listener {
	return func(l net.Listener) net.Listener { return Listen(l, conf, migrate) }
}
