package replica

import (
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestMain(m *testing.M) {
	// Raft may never answer a call that it gets while it shuts down; see errorChan.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.errorChan.func1"))
}

// memoryDisk is a log in memory.
type memoryDisk struct{ *raft.InmemStore }

func (memoryDisk) Close() error { return nil }

// openLog returns a store on top of l.
func openLog(t *testing.T, l disk.Log, o disk.LogStoreOptions) *disk.LogStore {
	t.Helper()
	if o.OnFatal == nil {
		o.OnFatal = func(err error) { t.Error(err) }
	}
	s, err := disk.NewLogStore("of a test", l, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// emptyLog returns a follower's in-memory log.
func emptyLog(t *testing.T) *disk.LogStore {
	return openLog(t, memoryDisk{raft.NewInmemStore()}, disk.LogStoreOptions{})
}

func leads() bool { return true }

func commands(first, last uint64) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 1, Data: []byte{byte(i)}})
	}
	return logs
}

// receive returns the next value from c, or fails the test after a minute.
func receive[T any](t *testing.T, c <-chan T, what string) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatalf("timed out waiting for %s", what)
	}
	return v
}

// testTransport is a transport, and the port of its node.
type testTransport struct {
	*transport
	port  *mesh.Port
	peers *peers.Book
	ln    *testListener
}

// open opens another group on the same node. It does not receive calls yet.
func (t testTransport) open(group uint32, log storedLog) *transport {
	return newIdleTransport(t.port, t.peers, group, log)
}

// testListener remembers the connections that it has accepted.
type testListener struct {
	net.Listener
	mu    sync.Mutex
	conns []net.Conn
}

func (l *testListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.mu.Lock()
		l.conns = append(l.conns, c)
		l.mu.Unlock()
	}
	return c, err
}

// endConns closes the connections that other nodes have opened.
func (l *testListener) endConns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.Close()
	}
}

// openTransports opens group 1 on nodes that know each other.
func openTransports(t *testing.T, ids ...string) (list []testTransport) {
	t.Helper()
	var members []member.Member
	for _, id := range ids {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ln := &testListener{Listener: l}
		members = append(members, member.Member{ID: member.ID(id), Raft: ln.Addr().String()})
		m := mesh.New(mesh.Config{
			Listener: ln, Dial: mesh.DialTCP, Advertise: ln.Addr().String(), Logger: slog.New(slog.DiscardHandler),
			Self: func() mesh.Node { return mesh.Node{ClusterID: "c1", NodeID: id} },
		})
		p := peers.New(peers.Config{Port: m})
		tr := newIdleTransport(m, p, 1, emptyLog(t))
		tr.serve(noServers)
		m.Start()
		t.Cleanup(func() {
			if err := tr.Close(); err != nil {
				t.Error(err)
			}
			m.Close()
		})
		list = append(list, testTransport{tr, m, p, ln})
	}
	for _, tr := range list {
		tr.peers.Learn(members)
	}
	return list
}

func noServers() []raft.Server { return nil }

// newIdleTransport returns a transport that does not receive calls yet.
func newIdleTransport(m *mesh.Port, p *peers.Book, group uint32, log storedLog) *transport {
	cfg := transportConfig{store: log, refuse: func(any) error { return nil }, isNonvoter: func(raft.ServerID) bool { return false }}
	return newTransport(cfg, raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: m.Group(group), MaxPool: 1, Timeout: time.Minute, ServerAddressProvider: p,
	}))
}

// appendTo makes a call to the node b. Its error comes through the channel. Read resp after that.
func (t *transport) appendTo(args raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) <-chan error {
	args.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("the address of a")}
	ended := make(chan error, 1)
	go func() { ended <- t.AppendEntries("b", "nowhere", &args, resp) }()
	return ended
}

// nextAppend returns the next call that the group's Raft receives, which must be AppendEntries.
func nextAppend(t *testing.T, tr raft.Transport) (raft.RPC, *raft.AppendEntriesRequest) {
	t.Helper()
	rpc := receive(t, tr.Consumer(), "a call")
	args, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		t.Fatalf("got %T, want AppendEntries", rpc.Command)
	}
	return rpc, args
}
