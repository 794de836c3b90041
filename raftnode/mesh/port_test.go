package mesh

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/internal/testutil"
)

// testPort is a started port on the loopback interface.
type testPort struct {
	*Port
	addr string
	id   atomic.Pointer[Identity]

	mu  sync.Mutex
	log bytes.Buffer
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

func (p *testPort) openConns() int {
	p.Port.mu.Lock()
	defer p.Port.mu.Unlock()
	return len(p.conns)
}

// newTestPort starts the port of a node in the cluster with this number; 0 is no cluster.
// before, if not nil, runs before the start. The test fails if goroutines or connections are
// left at its end.
func newTestPort(t testing.TB, cluster int, before func(*Port)) *testPort {
	t.Helper()
	leaks := goleak.IgnoreCurrent()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	p := &testPort{addr: ln.Addr().String()}
	p.id.Store(&Identity{NodeID: "node-" + p.addr})
	if cluster > 0 {
		p.id.Load().ClusterID = fmt.Sprintf("c%d", cluster)
	}
	p.Port = New(Config{
		Listener: ln, Dial: DialTCP, Advertise: p.addr, Self: p.self, Logger: slog.New(slog.NewTextHandler(p, nil)),
	})
	if before != nil {
		before(p.Port)
	}
	p.Start()
	t.Cleanup(func() {
		p.Close()
		goleak.VerifyNone(t, leaks)
		if n := p.openConns(); n > 0 {
			t.Errorf("%d connections are open after Close", n)
		}
	})
	return p
}

func TestAClosedGroupLeavesNoConnection(t *testing.T) {
	a, b := newTestPort(t, 1, nil), newTestPort(t, 1, nil)
	ga, gb := a.Group(1), b.Group(1)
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
	testutil.Eventually(t, "no connection is left", func() bool { return a.openConns() == 0 && b.openConns() == 0 })
	if _, err := ga.Dial(raft.ServerAddress(b.addr), time.Minute); err == nil {
		t.Error("a closed group dials")
	}
	b.Group(1) // the group can be opened again
}
