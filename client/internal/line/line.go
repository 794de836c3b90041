// Package line queues a client's calls that are waiting for tokens or permits. The Node.js and Python SDKs follow the
// same rules.
//
// A backlog waits in its own process rather than in the cluster. Calls with the same [Name] form one line and are
// served in order:
//
//  1. A call stays in the queue until it may send its request to the cluster; see [Call.AwaitAsk].
//  2. The cluster may give a take a turn, which is the time at which it can proceed. The take holds its turn until
//     then; see [Call.AwaitTurn]. A line holds turns only for about the next second, but always at least one, so that a
//     pause or a policy edit takes effect quickly and a killed process wastes few tokens. For example, if 1,000 takes
//     wait for a limit of 10 per second, only about 10 of them hold a turn at any time.
//  3. The cluster has no queue for reservations and permits, so the first call in the line polls; see [Call.Poll].
//  4. During an outage that fails open, a line that a limit was throttling keeps its previous pace instead of releasing
//     the whole backlog; see [Call.KeepsPace].
//
// If a line's turns become invalid, for example after a pause, the line restarts: its calls return their turns and
// request new ones in the same order.
package line

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// lookahead is how long before its last turn a line asks for another. It outlasts the election of a leader.
	lookahead = time.Second
	// longHold is the time after which a call checks for a pause before it uses its turn.
	longHold = 1500 * time.Millisecond
	// checkAhead is how long before the turn it does so, so that the answer is in time.
	checkAhead = 200 * time.Millisecond
	// farOff is the wait from which on a call also peeks meanwhile, at least every rarestCheck.
	farOff      = 3 * time.Second
	rarestCheck = 30 * time.Second
	// lateness is how late a call may always start. Timers and busy CPUs cause that much.
	lateness = 25 * time.Millisecond
	// rounding is how far apart two answers can put the same moment.
	rounding = 2 * time.Millisecond
	// pollEvery is how often a call without a turn asks, unless this client frees something first.
	pollEvery = 50 * time.Millisecond
	// rarestPoll bounds the backoff of a line that waits for a permit. With jitter, it stays below a second.
	rarestPoll = 875 * time.Millisecond
	outagePoll = lookahead / 4
)

// Name says which calls wait for the same thing.
type Name struct {
	Budgets  [wire.MaxBudgets]api.Budget
	Inline   string
	Priority bool
}

func (n *Name) hasAlso() bool { return n.Budgets[1] != api.Budget{} }

// Lines has the lines of a client. D is the cluster's decision. It is safe for concurrent use.
type Lines[D any] struct {
	closing chan struct{}

	mu       sync.Mutex // also guards each line and its calls
	lines    map[Name]*line[D]
	isClosed bool
	epochs   map[uint32]time.Time // by shard: when its cluster time was 0, as far as the answers tell

	// Calls counts those that have joined a line and not left it.
	Calls sync.WaitGroup
}

// New returns a client's lines.
func New[D any]() *Lines[D] {
	return &Lines[D]{closing: make(chan struct{}), lines: map[Name]*line[D]{}, epochs: map[uint32]time.Time{}}
}

// Join adds a call to the end of a line. The caller must end it with [Call.Leave].
func (ls *Lines[D]) Join(name Name, wish Wish, maxWait time.Duration) (*Call[D], error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.isClosed {
		return nil, ErrClosed
	}
	l := ls.lines[name]
	if l == nil {
		l = &line[D]{name: name}
		ls.lines[name] = l
	}
	ls.Calls.Add(1)
	l.calls++
	c := &Call[D]{lines: ls, line: l, wish: wish, end: time.Now().Add(maxWait), alarm: make(chan struct{}, 1)}
	l.joined++
	c.number = l.joined
	if l.queue.Len() == 0 {
		l.firstEnd = c.end
	}
	l.enqueue(c, l.queue.PushBack)
	if l.forecast.isStalled() && !l.hasUnjudged {
		c.dismissIfTooFar(&l.backlog)
	} else {
		l.hasUnjudged = true
	}
	return c, nil
}

// Paused restarts the lines of a key.
func (ls *Lines[D]) Paused(budget api.Budget) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for name, l := range ls.lines {
		if slices.Contains(name.Budgets[:], budget) {
			l.restart()
		}
	}
}

// Freed lets the first call of a line ask at once, whatever its priority, because a permit or some tokens are back.
func (ls *Lines[D]) Freed(name Name) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.wake(name)
	for _, budget := range name.Budgets {
		if name.hasAlso() && budget != (api.Budget{}) {
			ls.wake(Name{Budgets: [wire.MaxBudgets]api.Budget{budget}})
		}
	}
}

func (ls *Lines[D]) wake(name Name) {
	for _, name.Priority = range [...]bool{true, false} {
		if l := ls.lines[name]; l != nil {
			l.hasNews = true
			l.wakeFirst()
		}
	}
}

// Close ends all waits with [ErrClosed].
func (ls *Lines[D]) Close() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !ls.isClosed {
		ls.isClosed = true
		close(ls.closing)
	}
}

// timeOf returns when the cluster has made a decision. A wait counts from then: if its answer was slow, say because the
// leader has failed, the take would otherwise go ahead together with later ones. Each answer narrows down where the
// shard's clock stands.
func (ls *Lines[D]) timeOf(c api.Commit, sent, received time.Time) time.Time {
	if c.Shard == 0 {
		return received
	}
	epoch, isKnown := ls.epochs[c.Shard]
	decided := epoch.Add(time.Duration(c.TimeNS))
	switch {
	case !isKnown || decided.After(received):
		decided = received
	case decided.Before(sent):
		decided = sent
	}
	ls.epochs[c.Shard] = decided.Add(-time.Duration(c.TimeNS))
	return decided
}

// line has each of its calls in at most one of queue, asking and holders.
type line[D any] struct {
	name   Name
	calls  int
	joined int

	queue     list.List  // of *Call
	backlog   tokens     // of the queue
	asking    []*Call[D] // in the order in which they have begun
	holders   []*Call[D] // in the order of their turns
	returning int        // the calls that have yet to give a turn back
	vacancies int        // turns of calls that have left. Each allows an ask at once, or it might pass unused

	pace        pace
	forecast    forecast
	firstEnd    time.Time // no judged call in the queue runs out of time before it
	hasUnjudged bool      // a call has joined while the forecast could say nothing
	hasWaited   bool      // the cluster has made a call wait
	checkedAt   time.Time // for a pause

	isInOutage   bool
	beforeOutage int // the number of the last call that had joined when the first request of the outage was sent

	denial  *D // the latest for a call that polls
	pollAt  time.Time
	hasNews bool // something has come back since the last ask

	stuckSince     time.Time     // the first denial since a permit last changed hands; zero after a grant
	permitExpiries time.Duration // of that denial; see [Answer.permitExpiries]
	backoffUntil   time.Time     // a call for a permit polls earlier only just before its time is up
}

func (l *line[D]) enqueue(c *Call[D], push func(any) *list.Element) {
	c.place = push(c)
	l.backlog.add(&c.wish, 1)
}

// requeue returns a call to its place, which is near the front.
func (l *line[D]) requeue(c *Call[D]) {
	l.enqueue(c, l.queue.PushFront)
	for next := c.place.Next(); next != nil && next.Value.(*Call[D]).number < c.number; next = c.place.Next() {
		l.queue.MoveAfter(c.place, next)
	}
}

// isBehindAsk reports whether an older call still waits for the cluster's answer.
func (l *line[D]) isBehindAsk(c *Call[D]) bool {
	return len(l.asking) > 0 && l.asking[0].number < c.number
}

// detach takes a call from wherever it stands.
func (l *line[D]) detach(c *Call[D]) {
	if c.place != nil {
		l.queue.Remove(c.place)
		l.backlog.add(&c.wish, -1)
		c.place = nil
	} else if i := slices.Index(l.asking, c); i >= 0 {
		l.asking = slices.Delete(l.asking, i, i+1)
	} else if i := slices.Index(l.holders, c); i >= 0 {
		l.holders = slices.Delete(l.holders, i, i+1)
	}
	if c.mustReturn {
		c.mustReturn = false
		l.returning--
	}
	l.wakeFirst()
}

// abandon takes out a call that will give its turn back and leave. No other call exchanges turns with it, or asks
// before that turn is free.
func (l *line[D]) abandon(c *Call[D]) {
	if !c.mustReturn { // after a restart, the line asks for all its turns anyway
		l.vacancies++
	}
	l.detach(c)
	c.mustReturn = true
	l.returning++
}

// wakeFirst wakes the two calls that watch the clock for all.
func (l *line[D]) wakeFirst() {
	if first := l.queue.Front(); first != nil {
		first.Value.(*Call[D]).wake()
	}
	if len(l.holders) > 0 {
		l.holders[0].wake()
	}
}

// askAt returns when a call may ask. ok is false if that depends on other calls.
func (l *line[D]) askAt(c *Call[D]) (at time.Time, ok bool) {
	switch {
	case l.queue.Front() != c.place || l.returning > 0:
		return at, false
	case len(l.holders) > 0 && time.Since(l.holders[0].turn.at) > lateness: // it would overtake a call that has overslept
		return at, false
	case c.wish.IsHold && len(l.holders) > 0:
		return at, false
	case len(l.asking) > 0 && !l.forecast.hasRoom(&c.wish, len(l.asking)+1):
		return at, false
	}
	if !l.hasNews {
		at = l.pollAt
	}
	if !l.hasNews && c.wish.IsPermit {
		at = later(at, earlier(l.backoffUntil, c.end.Add(-pollEvery)))
	}
	if n := len(l.holders); n > 0 && l.vacancies == 0 {
		at = later(at, l.holders[n-1].turn.at.Add(-lookahead))
	}
	return at, true
}

// addHolder sorts a call with a turn in. That is early if another call has abandoned it. Then it goes to those that have
// waited longer, as far as they have asked for the same.
func (l *line[D]) addHolder(c *Call[D]) {
	l.holders = append(l.holders, c)
	for i := len(l.holders) - 1; i > 0; i-- {
		older, newer := l.holders[i-1], l.holders[i]
		haveCrossed := older.number > newer.number
		if haveCrossed {
			older, newer = newer, older
		}
		isEarly := older.turn.at.Sub(newer.turn.at) > rounding
		if !haveCrossed && !isEarly {
			break
		}
		l.holders[i-1], l.holders[i] = older, newer
		if isEarly && older.wish == newer.wish && !older.turn.at.After(newer.end) {
			older.turn, newer.turn = newer.turn, older.turn
		} else if isEarly {
			l.holders[i-1], l.holders[i] = newer, older
		}
	}
	l.wakeFirst()
}

// restart makes the calls that have a turn, or are asking for one, give it back and return to the front of the queue.
func (l *line[D]) restart() {
	for _, c := range slices.Backward(slices.Concat(l.holders, l.asking)) {
		l.requeue(c)
		c.mustReturn = true
		l.returning++
		c.wake()
	}
	l.holders, l.asking, l.forecast = nil, nil, forecast{}
	l.pace.isUnbroken = false
}

func (l *line[D]) noteOutage() {
	l.isInOutage = true
	l.denial, l.forecast, l.pace.isUnbroken = nil, forecast{}, false
}

// hasCallFromBeforeOutage needs a queue that isn't empty.
func (l *line[D]) hasCallFromBeforeOutage() bool {
	isOld := func(c *Call[D]) bool { return c.number <= l.beforeOutage }
	return len(l.holders) > 0 || slices.ContainsFunc(l.asking, isOld) || isOld(l.queue.Front().Value.(*Call[D]))
}

// judgeQueue dismisses the calls whose turns are too far off.
func (l *line[D]) judgeQueue() {
	var ahead tokens
	for e := l.queue.Front(); e != nil; {
		c := e.Value.(*Call[D])
		if e == l.queue.Front() {
			l.firstEnd = c.end
		}
		e = e.Next()
		ahead.add(&c.wish, 1)
		if c.dismissIfTooFar(&ahead) {
			ahead.add(&c.wish, -1)
		}
	}
	l.hasUnjudged = false
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
