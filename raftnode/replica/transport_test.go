package replica

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// openTransports opens group 1 on nodes that know each other.
func openTransports(t *testing.T, ids ...string) (list []testTransport) {
	t.Helper()
	var members []disk.Member
	for _, id := range ids {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ln := &testListener{Listener: l}
		members = append(members, disk.Member{ID: disk.ID(id), Raft: ln.Addr().String()})
		m := mesh.New(mesh.Config{
			Listener: ln, Dial: mesh.DialTCP, Advertise: ln.Addr().String(), Logger: slog.New(slog.DiscardHandler),
			Identity: func() mesh.Identity { return mesh.Identity{ClusterID: "c1", NodeID: id} },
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

// next returns the next call that the group's Raft receives.
func (t *transport) next(tt *testing.T) (raft.RPC, *raft.AppendEntriesRequest) {
	tt.Helper()
	select {
	case rpc := <-t.Consumer():
		args, ok := rpc.Command.(*raft.AppendEntriesRequest)
		if !ok {
			tt.Fatalf("got %T", rpc.Command)
		}
		return rpc, args
	case <-time.After(time.Minute):
		tt.Fatal("the call never came")
	}
	panic("unreachable")
}

func TestRaftsMainGoroutineProcessesHeartbeats(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	nodes[1].SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat went to the handler") })
	var resp raft.AppendEntriesResponse
	ended := nodes[0].appendTo(raft.AppendEntriesRequest{Term: 7}, &resp)
	rpc, args := nodes[1].next(t)
	if args.Term != 7 {
		t.Errorf("got %+v", args)
	}
	rpc.Respond(&raft.AppendEntriesResponse{Term: 8}, nil)
	if err := <-ended; err != nil || resp.Term != 8 {
		t.Errorf("answer %+v, error %v", resp, err)
	}
}

func TestANodeRefusesCallsForAnUnknownNodeAtItsAddress(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	m, ok := nodes[0].peers.Member("b")
	if !ok {
		t.Fatal("b is unknown")
	}
	at := raft.ServerAddress(m.Raft)
	head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a")}
	go func() {
		for {
			select {
			case rpc := <-nodes[1].Consumer():
				t.Errorf("b got %T", rpc.Command)
				rpc.Respond(nil, errors.New("not for me"))
			case <-nodes[1].ctx.Done():
				return
			}
		}
	}()
	for name, call := range map[string]func() error{
		"AppendEntries": func() error {
			return nodes[0].AppendEntries("gone", at, &raft.AppendEntriesRequest{RPCHeader: head, Term: 7, PrevLogEntry: 3}, &raft.AppendEntriesResponse{})
		},
		"InstallSnapshot": func() error {
			return nodes[0].InstallSnapshot("gone", at, &raft.InstallSnapshotRequest{RPCHeader: head, Term: 7, Size: 1}, &raft.InstallSnapshotResponse{}, strings.NewReader("s"))
		},
		"RequestVote": func() error {
			return nodes[0].RequestVote("gone", at, &raft.RequestVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestVoteResponse{})
		},
		"RequestPreVote": func() error {
			return nodes[0].RequestPreVote("gone", at, &raft.RequestPreVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestPreVoteResponse{})
		},
		"TimeoutNow": func() error {
			return nodes[0].TimeoutNow("gone", at, &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{})
		},
	} {
		if err := call(); err == nil || !strings.Contains(err.Error(), "is b, not gone") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestVotesAndHandOversAreRepeatedOverClosedConnections(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	a, b := nodes[0], nodes[1]
	head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("the address of a")}
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				switch rpc.Command.(type) {
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Term: 7, Success: true}, nil)
				case *raft.RequestVoteRequest:
					rpc.Respond(&raft.RequestVoteResponse{Term: 7, Granted: true}, nil)
				case *raft.RequestPreVoteRequest:
					rpc.Respond(&raft.RequestPreVoteResponse{Term: 7, Granted: true}, nil)
				default:
					rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: head}, nil)
				}
			case <-b.ctx.Done():
				return
			}
		}
	}()
	for _, call := range []struct {
		name string
		make func() error
	}{
		{"RequestVote", func() error {
			return a.RequestVote("b", "nowhere", &raft.RequestVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestVoteResponse{})
		}},
		{"RequestPreVote", func() error {
			return a.RequestPreVote("b", "nowhere", &raft.RequestPreVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestPreVoteResponse{})
		}},
		{"TimeoutNow", func() error {
			return a.TimeoutNow("b", "nowhere", &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{})
		}},
	} {
		var resp raft.AppendEntriesResponse
		if err := <-a.appendTo(raft.AppendEntriesRequest{Term: 7, Entries: []*raft.Log{{Index: 1, Term: 7}}}, &resp); err != nil {
			t.Fatal(err)
		}
		b.ln.endConns()
		if err := call.make(); err != nil {
			t.Errorf("%s over a closed connection: %v", call.name, err)
		}
	}
	b.ln.endConns()
	b.port.Close()
	if err := a.TimeoutNow("b", "nowhere", &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{}); err == nil {
		t.Error("a call to a stopped node succeeded")
	}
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

// follower is a real Raft of group 2 on the node b that never stands for election, and
// the node a that makes calls to it.
type follower struct {
	t       *testing.T
	caller  *transport
	log     *disk.LogStore
	machine *countingMachine
}

// startFollower starts a follower. Its group is b, c, and d, which has no vote.
func startFollower(t *testing.T) *follower {
	t.Helper()
	nodes := openTransports(t, "a", "b")
	f := &follower{t: t, caller: nodes[0].open(2, emptyLog(t)), log: emptyLog(t), machine: &countingMachine{}}
	t.Cleanup(func() { f.caller.Close() })
	b := nodes[1].open(2, f.log)
	c := raft.DefaultConfig()
	c.LocalID = "b"
	c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour
	c.Logger = hclog.NewNullLogger()
	snaps := raft.NewInmemSnapshotStore()
	err := raft.BootstrapCluster(c, f.log, f.log, snaps, b, raft.Configuration{Servers: []raft.Server{
		{ID: "b", Address: "b"}, {ID: "c", Address: "c"}, {ID: "d", Address: "d", Suffrage: raft.Nonvoter},
	}})
	if err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(c, f.machine, f.log, f.log, snaps, b)
	if err != nil {
		t.Fatal(err)
	}
	b.serve(func() []raft.Server { return r.GetConfiguration().Configuration().Servers })
	t.Cleanup(func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		b.Close()
	})
	return f
}

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte("the address of " + id)}
}

// append sends the entries from first to last, all of term 2. Those up to commit are committed.
// Entry 1 is the list of members, of term 1.
func (f *follower) append(first, last, commit uint64) {
	f.t.Helper()
	args := &raft.AppendEntriesRequest{RPCHeader: headerOf("c"), Term: 2, PrevLogEntry: first - 1, PrevLogTerm: 2, LeaderCommitIndex: commit}
	if first == 2 {
		args.PrevLogTerm = 1
	}
	for i := first; i <= last; i++ {
		args.Entries = append(args.Entries, &raft.Log{Index: i, Term: 2, Type: raft.LogCommand, Data: []byte("an entry")})
	}
	var resp raft.AppendEntriesResponse
	if err := f.caller.AppendEntries("b", "", args, &resp); err != nil || !resp.Success {
		f.t.Fatalf("append entries %d to %d: %+v, error %v", first, last, resp, err)
	}
}

// install sends a snapshot that ends with an entry. The follower must accept it.
func (f *follower) install(index, term uint64) {
	f.t.Helper()
	if resp := f.offer(2, index, term); !resp.Success || resp.Term != 2 {
		f.t.Fatalf("install a snapshot up to %d: %+v", index, resp)
	}
}

// offer sends a snapshot that ends with an entry, as the leader of a term.
func (f *follower) offer(leaderTerm, index, term uint64) (resp raft.InstallSnapshotResponse) {
	f.t.Helper()
	const state = "a state that is as long as this sentence"
	args := &raft.InstallSnapshotRequest{
		RPCHeader: headerOf("c"), Term: leaderTerm, SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: index, LastLogTerm: term, Size: int64(len(state)),
		ConfigurationIndex: 1, Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "b", Address: "b"}, {ID: "c", Address: "c"}}}),
	}
	if err := f.caller.InstallSnapshot("b", "", args, &resp, strings.NewReader(state)); err != nil {
		f.t.Fatal(err)
	}
	return resp
}

func (f *follower) firstIndex() uint64 {
	f.t.Helper()
	i, err := f.log.FirstIndex()
	if err != nil {
		f.t.Fatal(err)
	}
	return i
}

// countingMachine counts applied entries and restored snapshots.
type countingMachine struct{ applied, restored atomic.Int64 }

func (m *countingMachine) Apply(*raft.Log) any                 { m.applied.Add(1); return nil }
func (m *countingMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }
func (m *countingMachine) Restore(r io.ReadCloser) error {
	m.restored.Add(1)
	_, err := io.Copy(io.Discard, r)
	return err
}

func TestASnapshotWithoutNewEntriesIsNotInstalled(t *testing.T) {
	f := startFollower(t)
	f.append(2, 20, 5)
	f.install(10, 2)
	if first := f.firstIndex(); first != 1 {
		t.Errorf("the log starts at %d", first)
	}
	f.append(21, 22, 22) // panics if the log is empty
	testutil.Eventually(t, "all is applied", func() bool { return f.machine.applied.Load() == 21 })
	if f.machine.restored.Load() != 0 {
		t.Error("the snapshot was restored")
	}
	// Neither is one that ends before the log starts.
	if err := f.log.DeleteRange(1, 15); err != nil {
		t.Fatal(err)
	}
	f.install(12, 2)
	f.append(23, 23, 23)
	testutil.Eventually(t, "the next one is applied", func() bool { return f.machine.applied.Load() == 22 })
}

func TestADeposedLeaderThatSendsASnapshotLearnsTheNewTerm(t *testing.T) {
	f := startFollower(t)
	f.append(2, 20, 5)
	if resp := f.offer(1, 1, 1); resp.Success || resp.Term != 2 {
		t.Errorf("got %+v, want term 2 and no success", resp)
	}
}

func TestASnapshotWithNewEntriesIsInstalled(t *testing.T) {
	for name, index := range map[string]uint64{"beyond the log": 30, "of another term": 6} {
		t.Run(name, func(t *testing.T) {
			f := startFollower(t)
			f.append(2, 6, 3)
			f.install(index, 3)
			testutil.Eventually(t, "it is restored", func() bool { return f.machine.restored.Load() == 1 })
			if first := f.firstIndex(); first != 0 {
				t.Errorf("the log still starts at %d", first)
			}
		})
	}
}

func TestAnUnknownCandidateGetsAVoteIfItsLogIsNewer(t *testing.T) {
	for _, c := range []struct {
		why, id     string
		index, term uint64
		want        bool
	}{
		{"a stranger with a newer log", "x", 7, 2, true},
		{"a stranger with entries of a later term", "x", 4, 3, true},
		{"a stranger with the same log, who has no later configuration", "x", 6, 2, false},
		{"a stranger with an older log", "x", 9, 1, false},
		{"a nonvoter with a newer log", "d", 7, 2, true},
		{"a nonvoter with the same log", "d", 6, 2, false},
		{"a voter with the same log", "c", 6, 2, true},
		{"a voter with an older log", "c", 5, 2, false},
	} {
		t.Run(c.why, func(t *testing.T) {
			f := startFollower(t)
			f.append(2, 6, 3)
			// The header claims to be from the leader, because the follower rejects others
			// while it has one.
			var pre raft.RequestPreVoteResponse
			if err := f.caller.RequestPreVote("b", "", &raft.RequestPreVoteRequest{RPCHeader: asLeader(c.id), Term: 4, LastLogIndex: c.index, LastLogTerm: c.term}, &pre); err != nil || pre.Granted != c.want {
				t.Errorf("pre-vote: %+v, error %v", pre, err)
			}
			var vote raft.RequestVoteResponse
			if err := f.caller.RequestVote("b", "", &raft.RequestVoteRequest{RPCHeader: asLeader(c.id), Term: 4, LastLogIndex: c.index, LastLogTerm: c.term}, &vote); err != nil || vote.Granted != c.want {
				t.Errorf("vote: %+v, error %v", vote, err)
			}
		})
	}
}

func TestAVoteIsForANodeAndNotForItsAddress(t *testing.T) {
	f := startFollower(t)
	vote := func(id, addr string) bool {
		t.Helper()
		var resp raft.RequestVoteResponse
		err := f.caller.RequestVote("b", "", &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: f.caller.EncodePeer(raft.ServerID(id), raft.ServerAddress(addr))},
			Term:      4, LastLogIndex: 9, LastLogTerm: 3,
		}, &resp)
		if err != nil {
			t.Fatal(err)
		}
		return resp.Granted
	}
	if !vote("c", "10.0.0.3:1") {
		t.Error("no vote for the first candidate")
	}
	if vote("x", "10.0.0.3:1") {
		t.Error("a second vote in the same term, for another node at the same address")
	}
	if !vote("c", "10.0.0.4:1") {
		t.Error("no vote for the first candidate after it moved")
	}
}

// asLeader returns the header of a node with the leader's address. The library rejects requests
// for votes from other addresses while it has a leader.
func asLeader(id string) raft.RPCHeader {
	h := headerOf(id)
	h.Addr = headerOf("c").Addr
	return h
}

func TestAReplicaUnderRepairRejectsOldLeadersAndCandidates(t *testing.T) {
	lost, sent := &disk.Loss{Group: 1}, &disk.Loss{Group: 1, Term: 7, Index: 90}
	for _, test := range []struct {
		command any
		refused []*disk.Loss
	}{
		{&raft.AppendEntriesRequest{Term: 6}, []*disk.Loss{lost, sent}},
		{&raft.AppendEntriesRequest{Term: 7}, []*disk.Loss{lost}},
		{&raft.InstallSnapshotRequest{Term: 6}, []*disk.Loss{lost, sent}},
		{&raft.InstallSnapshotRequest{Term: 8}, []*disk.Loss{lost}},
		{&raft.RequestVoteRequest{Term: 8}, []*disk.Loss{lost, sent}},
		{&raft.RequestPreVoteRequest{Term: 8}, []*disk.Loss{lost, sent}},
		{&raft.TimeoutNowRequest{}, []*disk.Loss{lost, sent}},
	} {
		for _, l := range []*disk.Loss{nil, lost, sent} {
			if got, want := mustIgnore(l, test.command), slices.Contains(test.refused, l); got != want {
				t.Errorf("%T %+v of %+v: refused %v, want %v", test.command, test.command, l, got, want)
			}
		}
	}
}
