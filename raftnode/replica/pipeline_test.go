package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// openPipeline returns a pipeline from a to b, whose calls the test answers.
func openPipeline(t *testing.T, log storedLog) (p raft.AppendPipeline, a, b *testTransport) {
	a, b = openTransport(t, "a", log), openTransport(t, "b", emptyLog(t))
	b.serve()
	_, err := a.AppendEntriesPipeline("b", b.addr)
	testutil.ErrorIs(t, "a pipeline to a node that is near", err, raft.ErrPipelineReplicationNotSupported)
	a.followers.update(1, "b", func(p *progress) { p.heartbeats.Add(8 * time.Millisecond) })
	p, err = a.AppendEntriesPipeline("b", b.addr)
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, p.Close()) })
	return p, a, b
}

// send sends the entries from first to last, and claims that entry 100 is committed.
func send(p raft.AppendPipeline, first, last uint64) error {
	args := &raft.AppendEntriesRequest{
		RPCHeader: headerOf("a"), Term: 1, PrevLogEntry: first - 1, Entries: commands(first, last),
		LeaderCommitIndex: 100,
	}
	_, err := p.AppendEntries(args, &raft.AppendEntriesResponse{})
	return err
}

// nextCall returns the next call that would go to Raft.
func (t *testTransport) nextCall() (raft.RPC, *raft.AppendEntriesRequest) {
	for {
		rpc := <-t.Consumer()
		if args := rpc.Command.(*raft.AppendEntriesRequest); args.ProtocolVersion <= raft.ProtocolVersionMax {
			return rpc, args
		}
	}
}

var success = &raft.AppendEntriesResponse{Term: 1, Success: true}

func TestCallsOverlapAndKeepTheRulesOfSingleOnes(t *testing.T) {
	p, a, b := openPipeline(t, emptyLog(t))
	testutil.Must(t, errors.Join(send(p, 2, 2), send(p, 3, 4)))
	for _, last := range []uint64{2, 4} {
		testutil.Equal(t, "entries are unconfirmed", a.followers.in(1, "b").writingSince.IsZero(), false)
		rpc, args := b.nextCall()
		testutil.Equal(t, "the commit index", args.LeaderCommitIndex, last)
		rpc.Respond(success, nil)
		testutil.Equal(t, "the entries that are credited", lastIndexOf((<-p.Consumer()).Request()), last)
	}
	testutil.Equal(t, "entries are unconfirmed", !a.followers.in(1, "b").writingSince.IsZero(), false)

	a.leadsIn = func(uint64) bool { return false }
	testutil.ErrorIs(t, "a call of a deposed leader", send(p, 5, 5), raft.ErrLeadershipLost)
}

func TestAPipelineEndsAtTheFirstFailure(t *testing.T) {
	for name, answer := range map[string]raft.RPCResponse{
		"a refusal":                    {Response: &raft.AppendEntriesResponse{Term: 1}},
		"an error that claims success": {Response: success, Error: errDiskFull},
	} {
		t.Run(name, func(t *testing.T) {
			p, a, b := openPipeline(t, emptyLog(t))
			sent := make(chan error)
			go func() { // as a leadership transfer does
				var err error
				for err == nil {
					err = send(p, 2, 1)
				}
				sent <- err
			}()
			testutil.Eventually(t, "the window is full", func() bool { return !p.(*pipeline).hasRoom() })
			rpc, _ := b.nextCall()
			rpc.RespChan <- answer
			testutil.Equal(t, "the library sees a success", (<-p.Consumer()).Response().Success, false)
			<-sent
			testutil.Equal(t, "calls in flight", p.(*pipeline).inFlight.Load(), pipelineWindow)
			testutil.Equal(t, "a later call fails", send(p, 2, 2) != nil, true)
			testutil.Equal(t, "the last index that is stored", a.followers.in(1, "b").stored, 0)
		})
	}
}

func TestABacklogLeavesInLargeCallsAndEndsThePipeline(t *testing.T) {
	const large = 128 << 10
	for size, want := range map[int]int{1: maxCallEntries, large: disk.MaxWriteBytes / large} {
		log, entries := emptyLog(t), commands(1, uint64(2*want))
		for _, e := range entries {
			e.Data = make([]byte, size)
		}
		testutil.Must(t, log.StoreLogs(entries))
		p, _, b := openPipeline(t, log)
		sent := make(chan error)
		go func() {
			args := &raft.AppendEntriesRequest{RPCHeader: headerOf("a"), Term: 1, Entries: entries[:libraryCallEntries]}
			_, err := p.AppendEntries(args, &raft.AppendEntriesResponse{})
			sent <- err
		}()
		rpc, args := b.nextCall()
		testutil.Equal(t, "entries in the call", len(args.Entries), want)
		testutil.Equal(t, "its last entry", args.Entries[want-1].Index, uint64(want))
		rpc.Respond(success, nil)
		testutil.Equal(t, "entries that are credited", len((<-p.Consumer()).Request().Entries), want)
		testutil.ErrorIs(t, "the call", <-sent, errPipelineEnds)
	}
}

func TestCallsGrowOnlyOnAFastLink(t *testing.T) {
	for bytesPerSecond, want := range map[int64]int{1 << 20: minCallBytes, 100 << 20: disk.MaxWriteBytes} {
		size := minCallBytes
		for range 3 {
			args := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, size)}}}
			size = nextCallBytes(args, copyTime(int64(size), bytesPerSecond))
		}
		testutil.Equal(t, "the size of the fourth call", size, want)
	}
}
