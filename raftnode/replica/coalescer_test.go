package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/policy"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

func TestMain(m *testing.M) {
	// Raft may never answer a call that it gets while it shuts down; see errorChan.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/rlstore/rlstore/raftnode/replica.errorChan.func1"))
}

// fakeLog is a log whose entries the test commits.
type fakeLog struct {
	mu      sync.Mutex
	entries []*fakeFuture
	added   chan struct{}
}

func newFakeLog() *fakeLog { return &fakeLog{added: make(chan struct{}, 1000)} }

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
func (l *fakeLog) Propose(entry []byte) raft.ApplyFuture {
	f := &fakeFuture{entry: entry, done: make(chan struct{})}
	l.mu.Lock()
	l.entries = append(l.entries, f)
	l.mu.Unlock()
	l.added <- struct{}{}
	return f
}

func (l *fakeLog) wait(t *testing.T) *fakeFuture {
	t.Helper()
	select {
	case <-l.added:
	case <-time.After(10 * time.Second):
		t.Fatal("no entry was proposed")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.entries[0]
	l.entries = l.entries[1:]
	return f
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
	batch     *api.Batch
	sets      []*policy.Set
	withdrawn atomic.Bool
	sealed    atomic.Int32
	done      chan struct{}
	calls     atomic.Int32
	reply     string
	err       error
}

var testSet = policy.NewSet(api.SetInfo{Policy: "p", Revision: 1,
	Limits: []api.LimitInfo{{Name: "l", Rate: 1, Per: int64(8760 * time.Hour), Burst: 10}}}) // a token a year: none flows in meanwhile

func newProposal(key string) *fakeProposal {
	b := &api.Batch{}
	b.Add(api.Op{Kind: api.Take, Policy: b.Ref("p"), Cost: 1, Key: key})
	return &fakeProposal{batch: b, sets: []*policy.Set{testSet}, done: make(chan struct{})}
}

func (p *fakeProposal) Batch() *api.Batch   { return p.batch }
func (p *fakeProposal) Sets() []*policy.Set { return p.sets }
func (p *fakeProposal) Claim() bool         { p.sealed.Add(1); return !p.withdrawn.Load() }
func (p *fakeProposal) Done(reply []byte, err error) {
	if p.calls.Add(1) == 1 {
		p.reply, p.err = string(reply), err
		close(p.done)
	}
}

func (p *fakeProposal) wait(t *testing.T) {
	t.Helper()
	select {
	case <-p.done:
	case <-time.After(10 * time.Second):
		t.Fatal("a proposal was never completed")
	}
	if n := p.calls.Load(); n != 1 {
		t.Fatalf("Done was called %d times", n)
	}
}

func startCoalescer(t *testing.T) (*Coalescer, *fakeLog) {
	log := newFakeLog()
	c := NewCoalescer(1, log, clustertime.NewTimekeeper(clustertime.NewSteady(clustertime.MonotonicClock)), func() fsm.Stats { return fsm.Stats{} }, NewMetrics())
	c.overlap = 0 // two small entries may be in flight
	t.Cleanup(c.Finish)
	return c, log
}

func TestWaitingProposalsShareAnEntryAndGetTheirOwnReplies(t *testing.T) {
	c, log := startCoalescer(t)
	c.SetLeading(true)
	var first, second [1]*fakeProposal
	first[0] = newProposal("a")
	c.Submit(first[0])
	one := log.wait(t)
	second[0] = newProposal("b")
	c.Submit(second[0])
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
	first[0].wait(t)
	three := log.wait(t)
	two.commit("second")
	second[0].wait(t)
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
	if first[0].reply != "first" || second[0].reply != "second" {
		t.Fatalf("replies %q and %q", first[0].reply, second[0].reply)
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
			set.Encoded = api.AppendSetInfo(nil, &api.SetInfo{Policy: rand.Text(), Limits: testSet.Limits})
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
		case <-log.added:
			log.added <- struct{}{}
			e := log.wait(t)
			if len(e.entry) > api.MaxEntry {
				t.Errorf("an entry of %d bytes, want %d at most", len(e.entry), api.MaxEntry)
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
	two := log.wait(t) // beside the first one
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
		t.Fatalf("the caller that stayed got %q", stays.reply)
	}
	if gone.calls.Load() != 0 {
		t.Fatal("Done was called for a caller that had gone")
	}
}

func TestEveryCallerOfAFailedEntryGetsItsOutcome(t *testing.T) {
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

func TestCloseDoesNotWaitForAnEntryThatRaftNeverAnswers(t *testing.T) {
	log := newFakeLog()
	c := NewCoalescer(1, log, clustertime.NewTimekeeper(clustertime.NewSteady(clustertime.MonotonicClock)), func() fsm.Stats { return fsm.Stats{} }, NewMetrics())
	c.SetLeading(true)
	p := newProposal("a")
	c.Submit(p)
	entry := log.wait(t)
	defer entry.fail(raft.ErrRaftShutdown) // ends what waits for it
	closed := make(chan struct{})
	go func() { defer close(closed); c.Finish() }()
	select {
	case <-closed:
	case <-time.After(10 * time.Second):
		t.Fatal("close waits for an entry that Raft will never answer")
	}
	p.wait(t)
	if got := api.AsProblem(p.err); got.Outcome != api.Unknown {
		t.Fatalf("outcome %s, want unknown", got.Outcome)
	}
}

func TestPauseWaitsForEntriesInProgress(t *testing.T) {
	c, log := startCoalescer(t)
	early := newProposal("early")
	c.Submit(early)
	early.wait(t)
	if !errors.Is(early.err, &api.Problem{Code: api.NotLeader}) {
		t.Fatalf("before it is open: %v", early.err)
	}
	c.SetLeading(true)
	flying := newProposal("flying")
	c.Submit(flying)
	entry := log.wait(t)
	var resume func()
	quiet := make(chan error, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	go func() {
		var err error
		resume, err = c.Pause(ctx)
		quiet <- err
	}()
	for closed := false; !closed; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		closed = !c.accepting
		c.mu.Unlock()
	}
	late := newProposal("late")
	c.Submit(late)
	late.wait(t)
	if api.AsProblem(late.err).Outcome != api.NotApplied {
		t.Fatalf("late: %v", late.err)
	}
	select {
	case err := <-quiet:
		t.Fatalf("Pause returned %v with an entry in progress", err)
	default:
	}
	entry.commit("done")
	if err := <-quiet; err != nil {
		t.Fatal(err)
	}
	flying.wait(t)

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
		t.Fatalf("after the node has lost the leadership: %v", lost.err)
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
		t.Fatalf("over the limit: %v", over.err)
	}
	other := newProposal("other")
	other.batch.Caller = 1
	before, _ := c.Depth()
	c.Submit(other)
	if n, _ := c.Depth(); n != before+1 {
		t.Fatalf("another caller: %v", other.err)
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
		t.Errorf("Pause returned error %v, and a resume: %v", err, resume != nil)
	}
}
