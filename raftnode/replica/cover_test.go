package replica

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

func entryWith(op wire.Op) []byte {
	var b wire.Batch
	op.PolicyIndex, op.Key = b.AddPolicy("p"), "k"
	b.Add(op)
	var w fsm.EntryWriter
	w.Add(&b, []*policy.Set{policy.Unknown("p")})
	return w.Seal(0)
}

var takeEntry = entryWith(wire.Op{Kind: wire.Take, Cost: 1})

// stalledLeader returns the replica of node a, whose disk doesn't finish writing some commands. Each letter is a member.
func stalledLeader(t *testing.T, voters, nonvoters string, entries ...[]byte) *Replica {
	var members raft.Configuration
	for suffrage, ids := range map[raft.ServerSuffrage]string{raft.Voter: voters, raft.Nonvoter: nonvoters} {
		for _, id := range ids {
			server := raft.Server{Suffrage: suffrage, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
			members.Servers = append(members.Servers, server)
		}
	}
	conf, store, snaps := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	conf.LocalID, conf.Logger = "a", hclog.NewNullLogger()
	_, nowhere := raft.NewInmemTransport("a")
	testutil.Must(t, raft.BootstrapCluster(conf, store, store, snaps, nowhere, members))
	library, err := raft.NewRaft(conf, &raft.MockFSM{}, store, store, snaps, nowhere) // it only lists the members
	testutil.Must(t, err)

	log, drive := heldLog(t)
	logs := commands(1, uint64(len(entries)))
	for i, l := range logs {
		l.Data = entries[i]
	}
	testutil.Must(t, log.StoreLogs(logs))
	<-drive.begun
	t.Cleanup(func() {
		drive.result <- nil
		testutil.Must(t, library.Shutdown().Error())
	})
	r := &Replica{log: log, transport: new(transport), cfg: Config{
		MustSync:       fsm.MustSync,
		SyncsEachWrite: func(member.ID, time.Time) bool { return true },
		ClusterTime:    clustertime.NewTimekeeper(clustertime.NewSteadyClock(clustertime.MonotonicClock)),
	}}
	r.started.Store(library)
	return r
}

// confirm lets a follower store the entries up to index, and returns how many are durable then.
func (r *Replica) confirm(id raft.ServerID, index uint64) (durable uint64) {
	call := &raft.AppendEntriesRequest{Term: 1, Entries: commands(1, index)}
	r.transport.followers.recordAnswer(id, call, time.Now(), &raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
	r.cover(1, index)
	last, _ := r.log.LastIndex()
	return r.log.CapAtDurable(last)
}

func TestOnlyWhatAMajorityHasStoredIsCovered(t *testing.T) {
	r := stalledLeader(t, "abc", "", takeEntry, takeEntry, takeEntry)
	testutil.Equal(t, "with one copy", r.confirm("b", 1), 0)
	testutil.Equal(t, "with one follower ahead", r.confirm("c", 3), 1)
	testutil.Equal(t, "with both", r.confirm("b", 3), 3)

	r = stalledLeader(t, "abcde", "", takeEntry, takeEntry, takeEntry)
	r.confirm("b", 1)
	testutil.Equal(t, "with two copies of five", r.confirm("c", 2), 0)
	testutil.Equal(t, "with three", r.confirm("d", 3), 1)
	testutil.Equal(t, "with four", r.confirm("e", 3), 2)
}

func TestANonvotersCopyCoversNothing(t *testing.T) {
	r := stalledLeader(t, "abc", "xy", takeEntry)
	r.confirm("x", 1)
	r.confirm("y", 1)
	testutil.Equal(t, "with one voter", r.confirm("b", 1), 0)
	testutil.Equal(t, "with two", r.confirm("c", 1), 1)
}

func TestForksAndGrantsWaitForTheLeadersDisk(t *testing.T) {
	for name, entry := range map[string][]byte{
		"a fork":  fsm.EncodeFork(0, fsm.Fork{Version: 2, Child: 2}),
		"a grant": entryWith(wire.Op{Kind: wire.AddCredits, Grant: &wire.Grant{ID: "g", Amount: 1}}),
	} {
		r := stalledLeader(t, "abc", "", takeEntry, entry, takeEntry)
		r.confirm("b", 3)
		testutil.Equal(t, "the durable entries, if the second is "+name, r.confirm("c", 3), 1)
	}
}

// spiedState is the state for a snapshot.
type spiedState struct{ written atomic.Bool }

func (s *spiedState) WriteTo(io.Writer) (int64, error) {
	s.written.Store(true)
	return 0, nil
}

func (s *spiedState) Release() {}

func TestASnapshotWaitsUntilCoveredEntriesAreWritten(t *testing.T) {
	dir, err := disk.Open(t.TempDir())
	testutil.Must(t, err)
	defer dir.Close()
	snaps, err := dir.OpenSnapshots(1, hclog.NewNullLogger())
	testutil.Must(t, err)
	synctest.Test(t, func(t *testing.T) {
		log, drive := heldLog(t)
		testutil.Must(t, log.StoreLogs(commands(1, 1)))
		<-drive.begun
		log.Cover(1, 1, func(*raft.Log) bool { return true })

		var state spiedState
		r, done := &Replica{log: log, snapshots: snaps, cfg: Config{Disk: dir}}, make(chan error)
		go func() { done <- fsmSnapshot{&state, r}.Persist(&raft.DiscardSnapshotSink{}) }()
		synctest.Wait()
		wasEarly := state.written.Load()
		drive.result <- nil
		testutil.Must(t, <-done)
		testutil.Equal(t, "it is written before the log", wasEarly, false)
		testutil.Equal(t, "it is written in the end", state.written.Load(), true)
	})
}
