package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyNodesOfTheClusterConnect(t *testing.T) {
	dir := newCA(t, "east", "n1", "n2")
	testutil.Must(t, CreateNode(dir, "west", "west", nil))
	foreign := newCA(t, "east", "n1")
	server := open(t, dir+"/n1", "east")
	old := open(t, dir+"/n2", "east").NodeTLS()
	old.MaxVersion, old.MinVersion = tls.VersionTLS12, tls.VersionTLS12
	for name, c := range map[string]struct {
		client func(string) (net.Conn, error)
		ok     bool
	}{
		"another node":                  {dialTLS(open(t, dir+"/n2", "east").NodeTLS()), true},
		"a node of another cluster":     {dialTLS(open(t, dir+"/west", "west").NodeTLS()), false},
		"a certificate from another CA": {dialTLS(open(t, foreign+"/n1", "east").NodeTLS()), false},
		"no certificate":                {dialTLS(&tls.Config{InsecureSkipVerify: true}), false},
		"TLS 1.2":                       {dialTLS(old), false},
		"plaintext":                     {dialPlain, false},
	} {
		err := exchange(t, c.client, listenTLS(server.NodeTLS(), false))
		if (err == nil) != c.ok {
			t.Errorf("%s: got error %v, want success = %t", name, err, c.ok)
		}
	}
	// A node also checks the node that it dials.
	for _, other := range []*Store{open(t, dir+"/west", "west"), open(t, foreign+"/n1", "east")} {
		lenient := other.NodeTLS()
		lenient.VerifyConnection = nil
		err := exchange(t, dialTLS(server.NodeTLS()), listenTLS(lenient, false))
		if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); !untrusted {
			t.Errorf("dialing a node outside the cluster: got %v, want a verification error", err)
		}
	}
}

func TestAMigratingNodeSpeaksTLSAndPlaintext(t *testing.T) {
	dir := newCA(t, "c", "n1", "n2")
	a, b := open(t, dir+"/n1", "c").NodeTLS(), open(t, dir+"/n2", "c").NodeTLS()
	tcp := func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	dial := func(migrate bool) func(string) (net.Conn, error) {
		return func(addr string) (net.Conn, error) { return Dial(tcp, a, migrate)(t.Context(), addr) }
	}
	for name, c := range map[string]struct {
		client func(string) (net.Conn, error)
		server func(net.Listener) net.Listener
	}{
		"old to migrating":       {dialPlain, listenTLS(b, true)},
		"migrating to migrating": {dial(true), listenTLS(b, true)},
		"migrating to new":       {dial(true), listenTLS(b, false)},
		"new to migrating":       {dial(false), listenTLS(b, true)},
	} {
		if err := exchange(t, c.client, c.server); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The old side closes the connection at the first byte that is not its protocol.
	if err := exchange(t, dial(true), func(l net.Listener) net.Listener { return refusesTLS{l} }); err != nil {
		t.Errorf("migrating to old: %v", err)
	}
}

// refusesTLS closes TLS connections.
type refusesTLS struct{ net.Listener }

func (l refusesTLS) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		first := make([]byte, 1)
		io.ReadFull(c, first)
		if first[0] != tlsHandshake {
			return replay(c, first), nil
		}
		c.Close()
	}
}
