package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// fakeLog is a log whose entries the test commits.
type fakeLog chan *fakeFuture

type fakeFuture struct {
	entry []byte
	done  chan struct{}
	err   error
	reply *fsm.Applied
}

func (f *fakeFuture) Error() error  { <-f.done; return f.err }
func (f *fakeFuture) Response() any { return f.reply }
func (f *fakeFuture) Index() uint64 { return 0 }

// Propose implements proposer.
func (l fakeLog) Propose(entry []byte) raft.ApplyFuture {
	f := &fakeFuture{entry: entry, done: make(chan struct{})}
	l <- f
	return f
}

// wait returns the next proposed entry.
func (l fakeLog) wait(t *testing.T) *fakeFuture {
	t.Helper()
	return receive(t, l, "the next entry")
}

func (f *fakeFuture) commit(replies ...string) {
	f.reply = &fsm.Applied{}
	for _, r := range replies {
		f.reply.Replies = append(f.reply.Replies, []byte(r))
	}
	close(f.done)
}

func (f *fakeFuture) fail(err error) { f.err = err; close(f.done) }

// fakeProposal counts what happens to it.
type fakeProposal struct {
	batch     *wire.Batch
	sets      []*policy.Set
	withdrawn atomic.Bool
	done      chan struct{}
	calls     atomic.Int32
	reply     string
	err       error
}

var testSet = policy.NewSet(wire.SetInfo{Policy: "p", Revision: 1,
	Limits: []wire.LimitInfo{{Name: "l", Rate: 1, PerNS: int64(8760 * time.Hour), Burst: 10}}}) // too slow to refill during a test

func newProposal(key string) *fakeProposal {
	b := &wire.Batch{}
	b.Add(wire.Op{Kind: wire.Take, Policy: b.Ref("p"), Cost: 1, Key: key})
	return &fakeProposal{batch: b, sets: []*policy.Set{testSet}, done: make(chan struct{})}
}

func (p *fakeProposal) Batch() *wire.Batch  { return p.batch }
func (p *fakeProposal) Sets() []*policy.Set { return p.sets }
func (p *fakeProposal) Claim() bool         { return !p.withdrawn.Load() }
func (p *fakeProposal) Done(reply []byte, err error) {
	if p.calls.Add(1) == 1 {
		p.reply, p.err = string(reply), err
		close(p.done)
	}
}

func (p *fakeProposal) wait(t *testing.T) {
	t.Helper()
	receive(t, p.done, "the result of a proposal")
	if n := p.calls.Load(); n != 1 {
		t.Fatalf("Done was called %d times", n)
	}
}

func newTestCoalescer() (*Coalescer, fakeLog) {
	log := make(fakeLog, 1000)
	clock := clustertime.NewTimekeeper(clustertime.NewSteady(clustertime.MonotonicClock))
	return NewCoalescer(1, log, clock, func() fsm.Stats { return fsm.Stats{} }, NewMetrics()), log
}

func startCoalescer(t *testing.T) (*Coalescer, fakeLog) {
	c, log := newTestCoalescer()
	c.overlap = 0 // two small entries may be in flight
	t.Cleanup(c.Finish)
	return c, log
}

func TestWaitingProposalsShareAnEntryAndGetTheirOwnReplies(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	first := newProposal("a")
	c.Submit(first)
	one := log.wait(t)
	second := newProposal("b")
	c.Submit(second)
	two := log.wait(t)
	// Two entries are in progress, so the rest waits.
	var rest []*fakeProposal
	for range 100 {
		p := newProposal("c")
		rest = append(rest, p)
		c.Submit(p)
	}
	if n, _ := c.Depth(); n != 100 {
		t.Fatalf("%d proposals wait, want 100", n)
	}
	one.commit("first")
	first.wait(t)
	three := log.wait(t)
	two.commit("second")
	second.wait(t)
	replies := make([]string, 100)
	for i := range replies {
		replies[i] = string(rune('A' + i))
	}
	three.commit(replies...)
	for i, p := range rest {
		p.wait(t)
		if p.err != nil || p.reply != replies[i] {
			t.Fatalf("proposal %d got %q, %v; want %q", i, p.reply, p.err, replies[i])
		}
	}
	if first.reply != "first" || second.reply != "second" {
		t.Fatalf("got replies %q and %q, want first and second", first.reply, second.reply)
	}
}

func TestTheSizeOfAnEntryIncludesItsLimits(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	c.Submit(newProposal("first"))
	one := log.wait(t)
	c.Submit(newProposal("second"))
	two := log.wait(t)
	for range 20 { // each is small but for its limits
		p := newProposal("k")
		for range 1000 {
			set := *testSet
			set.Encoded = wire.AppendSetInfo(nil, &wire.SetInfo{Policy: rand.Text(), Limits: testSet.Limits})
			p.sets = append(p.sets, &set)
		}
		c.Submit(p)
	}
	last := newProposal("last")
	c.Submit(last)
	one.commit("")
	two.commit("")
	for {
		select {
		case <-last.done:
			return
		case e := <-log:
			if len(e.entry) > wire.MaxEntry {
				t.Errorf("an entry of %d bytes, want %d at most", len(e.entry), wire.MaxEntry)
			}
			e.commit(make([]string, 21)...)
		}
	}
}

func TestOnlyALargeSecondEntryStartsBeforeTheFirstIsDone(t *testing.T) {
	c, log := startCoalescer(t)
	c.mu.Lock()
	c.overlap = 100
	c.mu.Unlock()
	c.SetLeading(true)
	first := newProposal("a")
	c.Submit(first)
	one := log.wait(t)
	var rest []*fakeProposal
	for bytes := 0; bytes < 100; {
		if n, _ := c.Depth(); n != len(rest) {
			t.Fatalf("%d proposals of %d bytes wait, want all %d", n, bytes, len(rest))
		}
		p := newProposal("b")
		rest = append(rest, p)
		bytes += len(p.batch.Ops)
		c.Submit(p)
	}
	two := log.wait(t) // while the first is still in progress
	one.commit("first")
	first.wait(t)
	replies := make([]string, len(rest))
	two.commit(replies...)
	for _, p := range rest {
		p.wait(t)
	}
}

func TestAWithdrawnProposalIsDropped(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	blocker, blocker2 := newProposal("x"), newProposal("y")
	c.Submit(blocker)
	one := log.wait(t)
	c.Submit(blocker2)
	two := log.wait(t)
	gone, stays := newProposal("gone"), newProposal("stays")
	c.Submit(gone)
	c.Submit(stays)
	gone.withdrawn.Store(true)
	one.commit("x")
	three := log.wait(t)
	two.commit("y")
	three.commit("kept")
	stays.wait(t)
	if stays.reply != "kept" {
		t.Fatalf("the caller that stayed got %q, want kept", stays.reply)
	}
	if gone.calls.Load() != 0 {
		t.Fatal("Done was called for a caller that had gone")
	}
}

func TestTheCallerOfAFailedEntryGetsItsOutcome(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	p := newProposal("a")
	c.Submit(p)
	log.wait(t).fail(raft.ErrLeadershipLost)
	p.wait(t)
	if got := api.AsProblem(p.err); got.Outcome != api.Unknown {
		t.Fatalf("outcome %s, want unknown", got.Outcome)
	}
}

func TestFinishDoesNotWaitForAnEntryThatRaftNeverAnswers(t *testing.T) {
	c, log := newTestCoalescer()
	c.SetLeading(true)
	p := newProposal("a")
	c.Submit(p)
	entry := log.wait(t)
	defer entry.fail(raft.ErrRaftShutdown) // releases errorChan's goroutine
	closed := make(chan struct{})
	go func() { defer close(closed); c.Finish() }()
	receive(t, closed, "Finish to return")
	p.wait(t)
	if got := api.AsProblem(p.err); got.Outcome != api.Unknown {
		t.Fatalf("outcome %s, want unknown", got.Outcome)
	}
}

func TestProposalsAreRejectedUntilTheNodeLeads(t *testing.T) {
	c, _ := startCoalescer(t)
	early := newProposal("early")
	c.Submit(early)
	early.wait(t)
	if !errors.Is(early.err, &api.Problem{Code: api.NotLeader}) {
		t.Fatalf("got %v, want not-leader", early.err)
	}
}

func TestPauseWaitsForEntriesInProgress(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	inFlight := newProposal("inFlight")
	c.Submit(inFlight)
	entry := log.wait(t)
	var resume func()
	paused := make(chan error, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	go func() {
		var err error
		resume, err = c.Pause(ctx)
		paused <- err
	}()
	testutil.Eventually(t, "the pause begins", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return !c.accepting
	})
	late := newProposal("late")
	c.Submit(late)
	late.wait(t)
	if api.AsProblem(late.err).Outcome != api.NotApplied {
		t.Fatalf("during the pause: got %v, want not applied", late.err)
	}
	select {
	case err := <-paused:
		t.Fatalf("Pause returned %v with an entry in progress", err)
	default:
	}
	entry.commit("done")
	if err := <-paused; err != nil {
		t.Fatal(err)
	}
	inFlight.wait(t)

	resume()
	next := newProposal("next")
	c.Submit(next)
	log.wait(t).commit("done")
	next.wait(t)
	c.SetLeading(false)
	resume()
	lost := newProposal("lost")
	c.Submit(lost)
	lost.wait(t)
	if !errors.Is(lost.err, &api.Problem{Code: api.NotLeader}) {
		t.Fatalf("after the node has lost the leadership: got %v, want not-leader", lost.err)
	}
}

func TestACallerCantFillTheQueue(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	c.Submit(newProposal("1"))
	one := log.wait(t)
	c.Submit(newProposal("2"))
	two := log.wait(t)
	for range maxQueueBytes / proposalBytes / 2 {
		c.Submit(newProposal("waits"))
	}
	over := newProposal("over")
	c.Submit(over)
	over.wait(t)
	if p := api.AsProblem(over.err); p.Code != api.TooManyRequests || p.Outcome != api.NotApplied {
		t.Fatalf("over the limit: got %v, want too-many-requests", over.err)
	}
	other := newProposal("other")
	other.batch.Caller = 1
	before, _ := c.Depth()
	c.Submit(other)
	if n, _ := c.Depth(); n != before+1 {
		t.Fatalf("another caller got %v, want its proposal queued", other.err)
	}
	c.SetLeading(false)
	one.fail(raft.ErrNotLeader)
	two.fail(raft.ErrNotLeader)
}

func TestAFailedPauseCannotBeResumed(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	c.Submit(newProposal("in progress"))
	entry := log.wait(t)
	defer entry.commit("done")
	ended, end := context.WithCancel(t.Context())
	end()
	if resume, err := c.Pause(ended); err == nil || resume != nil {
		t.Errorf("got error %v and resume != nil is %v; want an error and no resume", err, resume != nil)
	}
}
