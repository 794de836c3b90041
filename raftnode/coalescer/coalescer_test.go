package coalescer

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// These tests run on a fake clock, and synctest.Wait lets the coalescer do all that it can.

// fakeLog is a log whose entries the test commits.
type fakeLog chan *fakeFuture

func (l fakeLog) Propose(entry []byte) raft.ApplyFuture {
	f := &fakeFuture{entry: entry, err: make(chan error, 1)}
	l <- f
	return f
}

func (fakeLog) IsPipelined() bool { return true }

type fakeFuture struct {
	entry    []byte
	err      chan error // receives the outcome
	response any
}

func (f *fakeFuture) Error() error  { return <-f.err }
func (f *fakeFuture) Response() any { return f.response }
func (f *fakeFuture) Index() uint64 { return 0 }

// commit answers each proposal of an entry with its position.
func (f *fakeFuture) commit() {
	applied := &fsm.Applied{}
	for i := range 100 {
		applied.Replies = append(applied.Replies, fmt.Append(nil, i))
	}
	f.response = applied
	f.fail(nil)
}

func (f *fakeFuture) fail(err error) {
	f.err <- err
	synctest.Wait()
}

type fakeProposal struct {
	batch     wire.Batch
	sets      []*policy.Set
	withdrawn bool
	results   []string // of each call of Done: the reply, or the problem's code
}

func (p *fakeProposal) Batch() *wire.Batch     { return &p.batch }
func (p *fakeProposal) Sets() []*policy.Set    { return p.sets }
func (p *fakeProposal) SlotMapVersion() uint64 { return 1 }
func (p *fakeProposal) Claim() bool            { return !p.withdrawn }
func (p *fakeProposal) Done(reply []byte, err error) {
	if err != nil {
		reply = []byte(api.AsProblem(err).Code)
	}
	p.results = append(p.results, string(reply))
}

// proposalOfSize returns a proposal with the given number of bytes of operations.
func proposalOfSize(caller uint64, bytes int) *fakeProposal {
	return &fakeProposal{batch: wire.Batch{CallerID: caller, Ops: make([]byte, bytes)}}
}

type testCoalescer struct {
	*Coalescer
	t   *testing.T
	log fakeLog
}

// withCoalescer runs f with the coalescer of a leader. Its first entry is in progress, so small proposals wait.
func withCoalescer(t *testing.T, f func(c testCoalescer, first *fakeFuture)) {
	synctest.Test(t, func(t *testing.T) {
		log, clock := make(fakeLog, 100), clustertime.NewTimekeeper(clustertime.NewSteadyClock(clustertime.WallClock))
		c := testCoalescer{New(1, log, clock), t, log}
		defer c.Close()
		c.wantResults("before the node leads", c.submit(1), api.NotLeader)
		c.SetLeading(true)
		c.submit(1)
		f(c, <-log)
	})
}

func (c testCoalescer) submit(bytes int) *fakeProposal {
	p := proposalOfSize(0, bytes)
	c.Submit(p)
	synctest.Wait()
	return p
}

// wantResults fails the test unless Done was called with exactly these results.
func (c testCoalescer) wantResults(what string, p *fakeProposal, want ...any) {
	c.t.Helper()
	testutil.Equal(c.t, what, fmt.Sprintf("%v", p.results), fmt.Sprintf("%v", want))
}

func TestWaitingProposalsShareAnEntryAndGetTheirOwnReplies(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		a, gone, b := c.submit(1), c.submit(1), c.submit(1)
		gone.withdrawn = true
		first.commit()
		(<-c.log).commit()
		c.wantResults("the first one", a, 0)
		c.wantResults("one that was withdrawn", gone)
		c.wantResults("the second one", b, 1)
	})
}

func TestOnlyALargeSecondEntryStartsBeforeTheFirstIsDone(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		for _, step := range []struct{ bytes, entries int }{{overlapBytes - 1, 0}, {1, 1}, {overlapBytes, 1}} {
			c.submit(step.bytes)
			testutil.Equal(c.t, "further entries in progress", len(c.log), step.entries)
		}
		first.commit()
		(<-c.log).commit()
		(<-c.log).commit()
	})
}

func TestTheSizeOfAnEntryIncludesItsLimits(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		limits := []wire.Limit{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 1}}
		for range 20 { // each is small but for its limits
			p := proposalOfSize(0, 1)
			for range 1000 {
				p.sets = append(p.sets, policy.NewSet(wire.LimitSet{Policy: rand.Text(), Limits: limits}))
			}
			c.Submit(p)
		}
		entries := 0
		for first.commit(); len(c.log) > 0; entries++ {
			e := <-c.log
			if len(e.entry) > wire.MaxEntry {
				c.t.Errorf("an entry of %d bytes, want %d at most", len(e.entry), wire.MaxEntry)
			}
			e.commit()
		}
		testutil.Between(c.t, "entries", entries, 2, 20)
	})
}

func TestTheCallerOfAFailedEntryGetsItsOutcome(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		p := c.submit(1)
		first.commit()
		(<-c.log).fail(raft.ErrLeadershipLost)
		c.wantResults("the result", p, api.OutcomeUnknown)
	})
}

func TestCloseDoesNotWaitForAnEntryThatRaftNeverAnswers(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		first.commit()
		p := c.submit(1)
		entry := <-c.log
		c.t.Cleanup(func() { // after Close
			c.wantResults("the result", p, api.OutcomeUnknown)
			entry.err <- raft.ErrRaftShutdown // releases replica.Await's goroutine
		})
	})
}

func TestPauseWaitsForEntriesInProgress(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		if resume, err := c.Pause(ctx); err == nil || resume != nil {
			c.t.Errorf("got error %v and resume != nil is %v; want an error and no resume", err, resume != nil)
		}
		queued := c.submit(1)
		c.wantResults("after a failed pause", queued)

		paused := make(chan func(), 1)
		go func() { resume, _ := c.Pause(c.t.Context()); paused <- resume }()
		synctest.Wait()
		c.wantResults("queued before the pause", queued, api.NotLeader)
		c.wantResults("during the pause", c.submit(1), api.NotLeader)
		testutil.Equal(c.t, "Pause has returned with an entry in progress", len(paused) > 0, false)
		first.commit()
		resume := <-paused

		resume()
		next := c.submit(1)
		(<-c.log).commit()
		c.wantResults("after the pause", next, 0)
		c.SetLeading(false)
		resume()
		c.wantResults("after the node has lost the leadership", c.submit(1), api.NotLeader)
	})
}

// A transfer can begin as soon as Raft has elected this node, which is before the shard calls SetLeading.
func TestAPauseLastsWhenTheNodeStartsToServe(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		first.commit()
		c.SetLeading(false)
		resume, err := c.Pause(c.t.Context())
		testutil.Must(c.t, err)
		c.SetLeading(true)
		c.wantResults("during the pause", c.submit(1), api.NotLeader)
		resume()
		next := c.submit(1)
		(<-c.log).commit()
		c.wantResults("after the pause", next, 0)
	})
}

func TestACallerCantFillTheQueue(t *testing.T) {
	withCoalescer(t, func(c testCoalescer, first *fakeFuture) {
		c.submit(overlapBytes) // the second entry
		c.wantResults("half of the queue", c.submit(maxQueueBytes/2-proposalBytes))
		c.wantResults("over the limit", c.submit(1), api.TooManyRequests)
		other := proposalOfSize(1, 1)
		c.Submit(other)
		c.wantResults("another caller", other)
		c.SetLeading(false)
		first.commit()
		(<-c.log).commit()
	})
}
