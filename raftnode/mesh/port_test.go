package mesh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// testPort is a started port on the loopback interface.
type testPort struct {
	*Port
	addr string
	id   atomic.Pointer[Identity]

	mu    sync.Mutex
	log   bytes.Buffer
	conns map[net.Conn]bool // the open ones
}

func (p *testPort) self() Identity { return *p.id.Load() }

// Write adds to the log.
func (p *testPort) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(b)
}

func (p *testPort) logged() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

func (p *Port) handle(method uint8, h Handler) { p.handlers[method] = h }

func (p *testPort) openConns() []net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.conns))
}

// track keeps a new connection in p.conns until it is closed.
func (p *testPort) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[c] = true
	return trackedConn{c, p}, nil
}

type trackedConn struct {
	net.Conn
	port *testPort
}

func (c trackedConn) Close() error {
	c.port.mu.Lock()
	defer c.port.mu.Unlock()
	delete(c.port.conns, c.Conn)
	return c.Conn.Close()
}

type trackedListener struct {
	net.Listener
	port *testPort
}

func (l trackedListener) Accept() (net.Conn, error) { return l.port.track(l.Listener.Accept()) }

// newTestPort starts the port of a node in the cluster with this number; 0 is no cluster.
// before, if not nil, runs before the start. The test fails if goroutines or connections are
// left at its end.
func newTestPort(t testing.TB, cluster int, before func(*Port)) *testPort {
	t.Helper()
	leaks := goleak.IgnoreCurrent()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	p := &testPort{addr: ln.Addr().String(), conns: map[net.Conn]bool{}}
	p.id.Store(&Identity{MemberID: "node-" + p.addr})
	if cluster > 0 {
		p.id.Load().ClusterID = fmt.Sprintf("c%d", cluster)
	}
	p.Port = New(Config{
		Listener: trackedListener{ln, p}, Advertise: p.addr, Self: p.self,
		Logger: slog.New(slog.NewTextHandler(p, nil)),
		Dial:   func(ctx context.Context, addr string) (net.Conn, error) { return p.track(DialTCP(ctx, addr)) },
	})
	if before != nil {
		before(p.Port)
	}
	p.Start()
	t.Cleanup(func() {
		p.Close()
		goleak.VerifyNone(t, leaks)
		if n := len(p.openConns()); n > 0 {
			t.Errorf("%d connections are open after Close", n)
		}
	})
	return p
}

func TestAClosedGroupLeavesNoConnection(t *testing.T) {
	a, b := newTestPort(t, 1, nil), newTestPort(t, 1, nil)
	ga, gb := a.AddGroup(1), b.AddGroup(1)
	out, err := ga.Dial(raft.ServerAddress(b.addr), time.Minute)
	testutil.Must(t, err)
	in, err := gb.Accept()
	testutil.Must(t, err)
	if _, err := ga.Dial(raft.ServerAddress(b.addr), time.Minute); err != nil {
		t.Fatal(err) // b does not accept this one
	}
	gb.Close()
	if _, err := gb.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
	for _, c := range []net.Conn{in, out} {
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Error("a connection is open after Close")
		}
	}
	ga.Close()
	testutil.Eventually(t, "no connection is left", func() bool { return len(a.openConns())+len(b.openConns()) == 0 })
	if _, err := ga.Dial(raft.ServerAddress(b.addr), time.Minute); err == nil {
		t.Error("a closed group dials")
	}
	b.AddGroup(1) // the group can be opened again
}
