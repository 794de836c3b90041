package replica

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// follower is a real Raft on the node b that never stands for election, and
// the node a that makes calls to it.
type follower struct {
	t       *testing.T
	caller  *testTransport
	addr    raft.ServerAddress
	log     *disk.LogStore
	machine *countingMachine
}

// startFollower starts a follower. Its group is b, c, and d, which has no vote.
func startFollower(t *testing.T) *follower {
	t.Helper()
	f := &follower{t: t, caller: openTransport(t, "a", emptyLog(t)), log: emptyLog(t), machine: &countingMachine{}}
	b := openTransport(t, "b", f.log)
	f.addr = b.addr
	c := raft.DefaultConfig()
	c.LocalID = "b"
	c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour
	c.Logger = hclog.NewNullLogger()
	snaps := b.snapshots
	err := raft.BootstrapCluster(c, f.log, f.log, snaps, b, raft.Configuration{Servers: []raft.Server{
		{ID: "b", Address: "b"}, {ID: "c", Address: "c"}, {ID: "d", Address: "d", Suffrage: raft.Nonvoter},
	}})
	testutil.Must(t, err)
	r, err := raft.NewRaft(c, f.machine, libraryLog{f.log, snaps}, f.log, snaps, b)
	testutil.Must(t, err)
	b.servers = func() []raft.Server { return r.GetConfiguration().Configuration().Servers }
	b.serve()
	t.Cleanup(func() { testutil.Must(t, r.Shutdown().Error()) })
	return f
}

// append sends the entries from first to last, all of term 2. Those up to commit are committed.
// Entry 1 is the list of members, of term 1.
func (f *follower) append(first, last, commit uint64) {
	f.t.Helper()
	f.appendInTerm(2, first, last, commit)
}

func (f *follower) appendInTerm(term, first, last, commit uint64) {
	f.t.Helper()
	args := &raft.AppendEntriesRequest{
		RPCHeader: headerOf("c"), Term: term, PrevLogEntry: first - 1, PrevLogTerm: term, LeaderCommitIndex: commit,
	}
	if first == 2 {
		args.PrevLogTerm = 1
	}
	for i := first; i <= last; i++ {
		args.Entries = append(args.Entries, &raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: []byte("x")})
	}
	var resp raft.AppendEntriesResponse
	if err := f.caller.AppendEntries("b", f.addr, args, &resp); err != nil || !resp.Success {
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
		RPCHeader: headerOf("c"), Term: leaderTerm, SnapshotVersion: raft.SnapshotVersionMax,
		LastLogIndex: index, LastLogTerm: term, Size: int64(len(state)),
		ConfigurationIndex: 1, Configuration: raft.EncodeConfiguration(raft.Configuration{
			Servers: []raft.Server{{ID: "b", Address: "b"}, {ID: "c", Address: "c"}},
		}),
	}
	testutil.Must(f.t, f.caller.InstallSnapshot("b", f.addr, args, &resp, strings.NewReader(state)))
	return resp
}

func (f *follower) firstIndex() uint64 {
	f.t.Helper()
	i, err := f.log.FirstIndex()
	testutil.Must(f.t, err)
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
		t.Errorf("the log starts at %d, want 1", first)
	}
	f.append(21, 22, 22) // panics if the log is empty
	testutil.Eventually(t, "all is applied", func() bool { return f.machine.applied.Load() == 21 })
	if f.machine.restored.Load() != 0 {
		t.Error("the snapshot was restored")
	}
	// A snapshot that ends before the start of the log is skipped, too.
	testutil.Must(t, f.log.DeleteRange(1, 15))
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

func TestAFollowerGoesOnAfterASnapshotThatReplacesALongerLog(t *testing.T) {
	for name, last := range map[string]uint64{"as long as the snapshot": 10, "one longer": 11, "much longer": 40} {
		t.Run(name, func(t *testing.T) {
			f := startFollower(t)
			f.append(2, last, 1)
			testutil.Equal(t, "the snapshot is installed", f.offer(3, 10, 3).Success, true)
			f.appendInTerm(3, 11, 10, 10) // the leader has nothing new yet
			f.appendInTerm(3, 11, 12, 12)
			f.appendInTerm(3, 13, 13, 13)
			testutil.Eventually(t, "the new entries are applied", func() bool { return f.machine.applied.Load() == 3 })
			testutil.Equal(t, "the first index", f.firstIndex(), 11)
		})
	}
}

func TestAnEmptyLogAcceptsOnlyWhatFollowsItsSnapshot(t *testing.T) {
	f := startFollower(t)
	f.append(2, 40, 1)
	testutil.Equal(t, "the snapshot is installed", f.offer(3, 10, 3).Success, true)
	for _, prev := range []uint64{9, 11, 40} {
		args := &raft.AppendEntriesRequest{
			RPCHeader: headerOf("c"), Term: 3, PrevLogEntry: prev, PrevLogTerm: 3,
			Entries: []*raft.Log{{Index: prev + 1, Term: 3}},
		}
		var resp raft.AppendEntriesResponse
		testutil.Must(t, f.caller.AppendEntries("b", f.addr, args, &resp))
		testutil.Equal(t, fmt.Sprint("success after entry ", prev), resp.Success, false)
	}
}

func TestAnUnknownCandidateGetsAVoteIfItsLogIsNewer(t *testing.T) {
	for _, c := range []struct {
		name, id    string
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
		t.Run(c.name, func(t *testing.T) {
			f := startFollower(t)
			f.append(2, 6, 3)
			head := headerOf(c.id)
			head.Addr = headerOf("c").Addr // while it has a leader, the library rejects candidates with other addresses
			var pre raft.RequestPreVoteResponse
			err := f.caller.RequestPreVote("b", f.addr,
				&raft.RequestPreVoteRequest{RPCHeader: head, Term: 4, LastLogIndex: c.index, LastLogTerm: c.term}, &pre)
			if err != nil || pre.Granted != c.want {
				t.Errorf("pre-vote: %+v, error %v; want granted = %v", pre, err, c.want)
			}
			var vote raft.RequestVoteResponse
			err = f.caller.RequestVote("b", f.addr,
				&raft.RequestVoteRequest{RPCHeader: head, Term: 4, LastLogIndex: c.index, LastLogTerm: c.term}, &vote)
			if err != nil || vote.Granted != c.want {
				t.Errorf("vote: %+v, error %v; want granted = %v", vote, err, c.want)
			}
		})
	}
}

func TestAVoteIsForANodeAndNotForItsAddress(t *testing.T) {
	f := startFollower(t)
	vote := func(id, addr string) bool {
		t.Helper()
		head := headerOf(id)
		head.Addr = f.caller.EncodePeer(raft.ServerID(id), raft.ServerAddress(addr))
		var resp raft.RequestVoteResponse
		err := f.caller.RequestVote("b", f.addr, &raft.RequestVoteRequest{
			RPCHeader: head, Term: 4, LastLogIndex: 9, LastLogTerm: 3,
		}, &resp)
		testutil.Must(t, err)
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

func TestAReplicaUnderRepairRejectsOldLeadersAndCandidates(t *testing.T) {
	lost, demoted := &disk.RepairState{Group: 1}, &disk.RepairState{Group: 1, Term: 7, Index: 90}
	for _, test := range []struct {
		command any
		refused []*disk.RepairState
	}{
		{&raft.AppendEntriesRequest{Term: 6}, []*disk.RepairState{lost, demoted}},
		{&raft.AppendEntriesRequest{Term: 7}, []*disk.RepairState{lost}},
		{&raft.InstallSnapshotRequest{Term: 6}, []*disk.RepairState{lost, demoted}},
		{&raft.InstallSnapshotRequest{Term: 8}, []*disk.RepairState{lost}},
		{&raft.RequestVoteRequest{Term: 8}, []*disk.RepairState{lost, demoted}},
		{&raft.RequestPreVoteRequest{Term: 8}, []*disk.RepairState{lost, demoted}},
		{&raft.TimeoutNowRequest{}, []*disk.RepairState{lost, demoted}},
	} {
		for _, l := range []*disk.RepairState{nil, lost, demoted} {
			if got, want := mustIgnore(l, test.command), slices.Contains(test.refused, l); got != want {
				t.Errorf("%T %+v of %+v: refused %v, want %v", test.command, test.command, l, got, want)
			}
		}
	}
}
