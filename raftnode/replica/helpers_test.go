package replica

import (
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestMain(m *testing.M) {
	// Raft may never answer a call that arrives while it is shutting down; see Await.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.Await.func1"))
}

func commands(first, last uint64) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 1, Data: []byte{byte(i)}})
	}
	return logs
}

// memoryLog is a log in memory. If it has channels, each write of entries waits for the test.
type memoryLog struct {
	*raft.InmemStore
	begun          chan bool  // gets a value when a write begins
	result         chan error // ends the write
	mayHaveLostLog bool
}

func (l memoryLog) Close() error         { return nil }
func (l memoryLog) DeferSyncs() error    { return nil }
func (l memoryLog) Sync() error          { return nil }
func (l memoryLog) MayHaveLostLog() bool { return l.mayHaveLostLog }
func (l memoryLog) MarkCaughtUp() error  { return nil }

func (l memoryLog) StoreLogs(logs []*raft.Log) error {
	if l.begun != nil {
		l.begun <- true
		if err := <-l.result; err != nil {
			return err
		}
	}
	return l.InmemStore.StoreLogs(logs)
}

// emptyLog returns the log of a follower.
func emptyLog(t *testing.T) *disk.LogStore {
	options := disk.LogStoreOptions{OnFatal: func(err error) { t.Error(err) }}
	s, err := disk.NewLogStore("a test", memoryLog{InmemStore: raft.NewInmemStore()}, options)
	testutil.Must(t, err)
	return s
}

// heldLog returns the log of a leader, and its disk, whose writes wait for the test.
func heldLog(t *testing.T) (*disk.LogStore, memoryLog) {
	l := memoryLog{raft.NewInmemStore(), make(chan bool), make(chan error), false}
	options := disk.LogStoreOptions{Leads: func() bool { return true }, OnFatal: func(error) {}}
	s, err := disk.NewLogStore("a test", l, options)
	testutil.Must(t, err)
	return s, l
}

var voters = []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}

// testTransport is the transport of group 1 on a node of its own. It receives no calls until serve.
type testTransport struct {
	*transport
	addr     raft.ServerAddress
	lastConn atomic.Pointer[net.Conn] // the last one that it has accepted
}

func openTransport(t *testing.T, id string, log storedLog) *testTransport {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	tr := &testTransport{addr: raft.ServerAddress(l.Addr().String())}
	port := mesh.New(mesh.Config{
		Listener: l, Dial: mesh.DialTCP, Logger: slog.New(slog.DiscardHandler), Advertise: string(tr.addr),
		Self: func() mesh.Identity { return mesh.Identity{ClusterID: "c1", MemberID: id} },
	})
	cfg := transportConfig{
		checkCommitted: func(*raft.AppendEntriesRequest) error { return nil },
		makeSpace:      func(uint64) error { return nil },
		store:          log, checkCall: func(any) error { return nil }, servers: func() []raft.Server { return voters },
		leadsIn: func(uint64) bool { return true }, snapshots: raft.NewInmemSnapshotStore(),
		onOverlap: func() {}, lastIndex: func() uint64 { last, _ := log.LastIndex(); return last },
		onStored:    func(_, _ uint64) {},
		shards:      func() int { return 1 },
		onHeartbeat: func(uint64) {}, onTimeout: func() {}, reviewCandidate: func(any) error { return nil },
	}
	tr.transport = newTransport(cfg, raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: spiedStream{port.AddGroup(1), tr}, MaxPool: 1, Timeout: time.Minute, Logger: hclog.NewNullLogger(),
		MaxRPCsInFlight: pipelineWindow + 2,
	}))
	port.Start()
	t.Cleanup(func() { testutil.Must(t, errors.Join(tr.Close(), port.Close())) })
	return tr
}

type spiedStream struct {
	raft.StreamLayer
	tr *testTransport
}

func (s spiedStream) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	s.tr.lastConn.Store(&c)
	return c, err
}

// answer makes the transport answer all calls in place of Raft. It returns the first 100 requests.
func (t *testTransport) answer() <-chan any {
	requests := make(chan any, 100)
	t.serve()
	t.incoming.Go(func() {
		for {
			select {
			case rpc := <-t.Consumer():
				if rpc.Command.(raft.WithRPCHeader).GetRPCHeader().ProtocolVersion <= raft.ProtocolVersionMax { // see waitIdle
					select {
					case requests <- rpc.Command:
					default: // the test doesn't look at them
					}
				}
				rpc.Respond(struct{}{}, nil)
			case <-t.ctx.Done():
				return
			}
		}
	})
	return requests
}

func headerOf(id string) raft.RPCHeader {
	addr := "the address of " + id
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(addr)}
}

// appendTo calls AppendEntries on node b.
func (t *testTransport) appendTo(b *testTransport, args raft.AppendEntriesRequest) error {
	args.RPCHeader = headerOf("a")
	return t.AppendEntries("b", b.addr, &args, &raft.AppendEntriesResponse{})
}
