package replica

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The library reads the previous entry and the new ones one by one. A new leader can replace the log in between.
func TestADeposedLeaderSendsNoEntries(t *testing.T) {
	f := startFollower(t)
	f.append(2, 5, 3)
	f.caller.leadsIn = func(uint64) bool { return false }
	mixture := &raft.AppendEntriesRequest{
		RPCHeader: headerOf("c"), Term: 2, PrevLogEntry: 5, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 6, Term: 3}},
	}
	err := f.caller.AppendEntries("b", f.addr, mixture, &raft.AppendEntriesResponse{})
	testutil.ErrorIs(t, "the call", err, raft.ErrLeadershipLost)
	last, err := f.log.LastIndex()
	testutil.Must(t, err)
	testutil.Equal(t, "the follower's last index", last, 5)
}

func TestARemovedMemberGetsItsLastCallFromALeaderThatHasSinceHandedOver(t *testing.T) {
	a, b := openTransport(t, "a", emptyLog(t)), openTransport(t, "b", emptyLog(t))
	requests := b.answer()
	leads := true
	a.leadsIn = func(uint64) bool { return leads }
	a.committed = func() uint64 { leads = false; return 6 } // the call waits for this commit
	without := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "c"}}})
	removal := &raft.Log{Index: 6, Term: 2, Type: raft.LogConfiguration, Data: without}
	testutil.Must(t, a.appendTo(b, raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, Entries: []*raft.Log{removal}}))
	testutil.Equal(t, "calls that arrived", len(requests), 1)
}

// The library doubles its pause after each call that fails. So a call must not end while the next one would fail too.
func TestAFullDiskCountsAsOneFailure(t *testing.T) {
	for name, call := range map[string]func(a, b *testTransport) error{
		"entries": func(a, b *testTransport) error {
			return a.appendTo(b, raft.AppendEntriesRequest{Term: 1, Entries: commands(1, 1)})
		},
		"a snapshot": func(a, b *testTransport) error {
			args := &raft.InstallSnapshotRequest{RPCHeader: headerOf("a"), Term: 1, LastLogIndex: 9}
			return a.InstallSnapshot("b", b.addr, args, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := openTransport(t, "a", emptyLog(t)), openTransport(t, "b", emptyLog(t))
			var rejections atomic.Int64
			const untilFreed = 4 // rejections
			b.checkCall = func(command any) error {
				if needsSpace(command) && rejections.Add(1) <= untilFreed {
					return errDiskFull
				}
				return nil
			}
			b.answer()
			ended := make(chan error, 1)
			go func() { ended <- call(a, b) }()
			testutil.Eventually(t, "the call ends", func() bool {
				testutil.Must(t, a.appendTo(b, raft.AppendEntriesRequest{Term: 1})) // a heartbeat
				return len(ended) > 0
			})
			testutil.Equal(t, "the call fails for lack of space", isRemote(<-ended, errDiskFull), true)
			if n := rejections.Load(); n <= untilFreed {
				t.Fatalf("the call has ended after %d refusals, while the disk is still full", n)
			}
			testutil.Must(t, call(a, b))
		})
	}
}
