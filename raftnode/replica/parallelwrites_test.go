package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/snapshot"
)

// heldDisk is a log in memory whose writes of entries wait for a word each: nil, or
// the error that they end with.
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

// memoryDisk is a log in memory.
type memoryDisk struct{ *raft.InmemStore }

func (memoryDisk) Close() error { return nil }

// openLog is a group's log on a disk.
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

// emptyLog is a log of a follower in memory.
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

// receive waits for what must come.
func receive[T any](t *testing.T, c <-chan T, what string) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatalf("%s never came", what)
	}
	return v
}

// appliedFuture is the future of an entry that was committed, with the state machine's result.
type appliedFuture struct{ result any }

func (appliedFuture) Error() error    { return nil }
func (appliedFuture) Index() uint64   { return 0 }
func (a appliedFuture) Response() any { return a.result }

// An entry that is not on the disk is not applied, nor one after it, nor is there a
// snapshot that would stand for it; and its outcome is not that it is done.
func TestNothingIsAppliedAfterAWriteThatFailed(t *testing.T) {
	full := errors.New("the disk is full")
	var told []uint64
	m := &machine{
		waitStored: func(index uint64) error {
			if index == 2 {
				return full
			}
			return nil
		},
		Machine: fsm.Machine{
			Apply:   func(index uint64, _ []byte) (any, error) { told = append(told, index); return nil, nil },
			Capture: func() snapshot.State { t.Error("a capture"); return nil },
		},
		replica: &Replica{Config: Config{ID: 1, OnApply: func(*raft.Log) {}}, metrics: NewMetrics().forGroup(1)},
	}
	for i, l := range commands(1, 3) {
		r := m.Apply(l)
		if err, _ := r.(error); (i == 0) != (err == nil) || i > 0 && err != full {
			t.Fatalf("entry %d: %v", l.Index, r)
		}
		if err := Await(context.Background(), appliedFuture{r}); err != r && i > 0 || err != nil && i == 0 {
			t.Fatalf("the outcome of entry %d is %v, want %v", l.Index, err, r)
		}
	}
	if len(told) != 1 {
		t.Fatalf("entries %v were applied", told)
	}
	if _, err := m.Snapshot(); err != full {
		t.Fatal(err)
	}
}

// Followers hear of a commit as far as the leader's own disk has it.
func TestACommitIsToldAsFarAsItIsOnDisk(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	drive := newHeldDisk()
	p := openLog(t, drive, disk.LogStoreOptions{Leads: leads})
	a := nodes[0].open(2, p)
	defer a.Close()
	b := nodes[1].open(2, emptyLog(t))
	b.serve(noServers)
	defer b.Close()
	told := func(prev, want uint64) {
		t.Helper()
		var resp raft.AppendEntriesResponse
		ended := a.appendTo(raft.AppendEntriesRequest{Term: 1, PrevLogEntry: prev, PrevLogTerm: 1, LeaderCommitIndex: 3}, &resp)
		rpc, args := b.next(t)
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		if err := receive(t, ended, "the answer"); err != nil {
			t.Fatal(err)
		}
		if args.LeaderCommitIndex != want {
			t.Fatalf("told that entry %d is committed, want %d", args.LeaderCommitIndex, want)
		}
	}
	if err := p.StoreLogs(commands(1, 2)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the first write")
	if err := p.StoreLogs(commands(3, 3)); err != nil {
		t.Fatal(err)
	}
	told(3, 0)
	drive.result <- nil
	receive(t, drive.begun, "the second write")
	told(3, 2)
	drive.result <- nil
	if err := p.WaitFor(3); err != nil {
		t.Fatal(err)
	}
	told(3, 3)
	told(2, 2) // what a follower has behind this call's end may be of somebody else
}

// askedLog tells of each call that waits for the log.
type askedLog struct {
	*disk.LogStore
	asked chan struct{}
}

func (l askedLog) Flush(ctx context.Context) error {
	l.asked <- struct{}{}
	return l.LogStore.Flush(ctx)
}

// A call from another node reaches Raft once what this one wrote as a leader is on disk,
// since the answer may confirm it; after a write that failed, never.
func TestCallsWaitForWhatALeaderWrote(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	drive := newHeldDisk()
	p := openLog(t, drive, disk.LogStoreOptions{Leads: leads, OnFatal: func(error) {}})
	a := nodes[0].open(2, emptyLog(t))
	defer a.Close()
	asked := make(chan struct{})
	b := nodes[1].open(2, askedLog{p, asked})
	b.serve(noServers)
	defer b.Close()
	call := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: commands(2, 2)}

	if err := p.StoreLogs(commands(1, 2)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the write")
	var resp raft.AppendEntriesResponse
	ended := a.appendTo(call, &resp)
	receive(t, asked, "the call")
	select {
	case <-b.Consumer():
		t.Fatal("the call came while a write was under way")
	default:
	}
	drive.result <- nil
	rpc, _ := b.next(t)
	if last, err := drive.LastIndex(); last != 2 || err != nil {
		t.Fatalf("the call came while the disk ended at %d: %v", last, err)
	}
	rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
	if err := receive(t, ended, "the answer"); err != nil {
		t.Fatal(err)
	}

	if err := p.StoreLogs(commands(3, 3)); err != nil {
		t.Fatal(err)
	}
	receive(t, drive.begun, "the second write")
	ended = a.appendTo(call, &resp)
	receive(t, asked, "the second call")
	drive.result <- errors.New("the disk is full")
	if err := receive(t, ended, "the answer"); err == nil || err.Error() != errUnwritten.Error() {
		t.Fatal(err)
	}
}
