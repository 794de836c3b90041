package replica

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// heldDisk is an in-memory log. Each write of entries blocks until the test sends its result.
type heldDisk struct {
	*raft.InmemStore
	begun  chan uint64 // the last index of a write that waits
	result chan error
}

func newHeldDisk() *heldDisk {
	return &heldDisk{raft.NewInmemStore(), make(chan uint64), make(chan error)}
}

func (d *heldDisk) StoreLogs(logs []*raft.Log) error {
	d.begun <- logs[len(logs)-1].Index
	if err := <-d.result; err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(logs)
}

func (d *heldDisk) Close() error { return nil }

func (appliedFuture) Error() error    { return nil }
func (appliedFuture) Index() uint64   { return 0 }
func (a appliedFuture) Response() any { return a.result }

func TestFollowersLearnOnlyOfCommitsThatAreOnTheLeadersDisk(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	drive := newHeldDisk()
	store := openLog(t, drive, disk.LogStoreOptions{Leads: leads})
	a := nodes[0].open(2, store)
	defer a.Close()
	b := nodes[1].open(2, emptyLog(t))
	b.serve(noServers)
	defer b.Close()
	checkCommitSent := func(prev, want uint64) {
		t.Helper()
		var resp raft.AppendEntriesResponse
		ended := a.appendTo(raft.AppendEntriesRequest{Term: 1, PrevLogEntry: prev, PrevLogTerm: 1, LeaderCommitIndex: 3}, &resp)
		rpc, args := nextAppend(t, b)
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		if err := receive(t, ended, "the answer"); err != nil {
			t.Fatal(err)
		}
		if args.LeaderCommitIndex != want {
			t.Fatalf("sent commit index %d, want %d", args.LeaderCommitIndex, want)
		}
	}
	if err := store.StoreLogs(commands(1, 2)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the first write")
	if err := store.StoreLogs(commands(3, 3)); err != nil {
		t.Fatal(err)
	}
	checkCommitSent(3, 0)
	drive.result <- nil
	receive(t, drive.begun, "the second write")
	checkCommitSent(3, 2)
	drive.result <- nil
	if err := store.WaitFor(3); err != nil {
		t.Fatal(err)
	}
	checkCommitSent(3, 3)
	checkCommitSent(2, 2) // the follower's later entries may come from another leader
}

// flushSpy signals each call of Flush.
type flushSpy struct {
	*disk.LogStore
	flushing chan struct{}
}

func (l flushSpy) Flush(ctx context.Context) error {
	l.flushing <- struct{}{}
	return l.LogStore.Flush(ctx)
}

// An answer may confirm entries that this node wrote as the leader. So a call reaches Raft only after they
// are on disk, and never if the write fails.
func TestCallsWaitForWhatALeaderWrote(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	drive := newHeldDisk()
	store := openLog(t, drive, disk.LogStoreOptions{Leads: leads, OnFatal: func(error) {}})
	a := nodes[0].open(2, emptyLog(t))
	defer a.Close()
	flushing := make(chan struct{})
	b := nodes[1].open(2, flushSpy{store, flushing})
	b.serve(noServers)
	defer b.Close()
	call := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: commands(2, 2)}

	if err := store.StoreLogs(commands(1, 2)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the write")
	var resp raft.AppendEntriesResponse
	ended := a.appendTo(call, &resp)
	receive(t, flushing, "the call")
	select {
	case <-b.Consumer():
		t.Fatal("the call came while a write was under way")
	default:
	}
	drive.result <- nil
	rpc, _ := nextAppend(t, b)
	if last, err := drive.LastIndex(); last != 2 || err != nil {
		t.Fatalf("the call came while the disk ended at %d: %v", last, err)
	}
	rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
	if err := receive(t, ended, "the answer"); err != nil {
		t.Fatal(err)
	}

	if err := store.StoreLogs(commands(3, 3)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the second write")
	ended = a.appendTo(call, &resp)
	receive(t, flushing, "the second call")
	drive.result <- errors.New("the disk is full")
	if err := receive(t, ended, "the answer"); err == nil || err.Error() != errUnwritten.Error() {
		t.Fatalf("got %v, want %v", err, errUnwritten)
	}
}
