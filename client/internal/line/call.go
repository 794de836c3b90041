package line

import (
	"container/list"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// ErrClosed means that [Lines.Close] has ended a wait.
var ErrClosed = errors.New("the wait queues are closed")

// Wish is what a call asks for. Calls with equal ones can exchange their turns.
type Wish struct {
	IsHold    bool // a reservation or a permit
	IsPermit  bool
	Cost      int64
	Costs     wire.Costs
	RequestID string
}

// Answer describes the cluster's decision about a call.
type Answer struct {
	Commit   api.Commit
	Revision uint64 // of its policy
	Wait     time.Duration
	Gates    []api.Gate // nil if they are unknown
}

// permitExpiries returns the sum of the cluster times at which the first and the last of the permits that deny a call
// expire, or 0 if there are none. It changes when a permit changes hands, and also when one is renewed.
func (a *Answer) permitExpiries() time.Duration {
	for _, g := range a.Gates {
		if wire.AlgorithmNamed(g.Algorithm).Traits().Permits && g.RetryAfterMS > 0 && !g.Closed {
			return 2*time.Duration(a.Commit.TimeNS) + time.Duration(g.RetryAfterMS+g.ResetAfterMS)*time.Millisecond
		}
	}
	return 0
}

// Call is a place in a line. Only one goroutine may use it.
type Call[D any] struct {
	lines  *Lines[D]
	line   *line[D]
	wish   Wish
	number int           // rises in the order of the line
	alarm  chan struct{} // capacity 1

	end        time.Time     // when its time is up
	tooFarBy   time.Duration // by how much its turn would have been after that
	place      *list.Element // in the queue, or nil
	sent       time.Time     // its latest request
	turn       turn[D]
	mustReturn bool // see [line.restart] and [line.abandon]
	wasLate    bool // for a turn
	isPaused   bool // as of its latest peek
}

// Leave takes the call out of its line.
func (c *Call[D]) Leave() {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	c.line.detach(c)
	c.line.calls--
	if c.line.calls == 0 {
		delete(c.lines.lines, c.line.name)
	}
	c.lines.Calls.Done()
}

// AwaitAsk waits until the call may ask the cluster, and returns the time that it has left. That is 0 if its time is
// up, or its turn is known to be too far off. If it had a turn, it must have given that back.
func (c *Call[D]) AwaitAsk(ctx context.Context) (left time.Duration, _ error) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	l := c.line
	if c.mustReturn {
		c.mustReturn = false
		l.returning--
		l.wakeFirst()
	}
	for {
		if err := c.checkWanted(ctx); err != nil {
			return 0, err
		}
		now := time.Now()
		at, isNext := l.askAt(c)
		switch {
		case !now.Before(c.end):
			l.detach(c)
			return 0, nil
		case !isNext || at.After(c.end):
			c.nap(ctx, c.end)
		case at.After(now):
			c.nap(ctx, at)
		default:
			l.detach(c)
			l.asking, l.hasNews, c.sent = append(l.asking, c), false, now
			l.vacancies = max(l.vacancies-1, 0)
			if !l.isInOutage {
				l.beforeOutage = l.joined
			}
			if c.wish.IsHold && len(l.forecast.Gates) > 0 { // so that no take asks meanwhile
				l.forecast = forecast{}
			}
			return c.end.Sub(now), nil
		}
	}
}

// Expired is for a call that has no time left. It returns the latest denial that its line has got by polling, or nil, and
// by how much the call's turn is known to be too late.
func (c *Call[D]) Expired() (denial *D, tooFarBy time.Duration) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	return c.line.denial, c.tooFarBy
}

// Poll returns a denied call to its place in the queue.
func (c *Call[D]) Poll(denial D, retryAfter time.Duration, a Answer) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	c.line.isInOutage = false
	c.line.denial, c.line.hasWaited, c.line.forecast.Gates = &denial, true, nil
	c.putBack(c.nextPoll(retryAfter, pollEvery))
	// With further budgets, this client may release the permit under another name, which doesn't wake the line.
	if l := c.line; c.wish.IsPermit && !l.name.hasAlso() {
		// While permits change hands, a line that backs off would lose each of them to a newer one.
		expiries := a.permitExpiries()
		if l.stuckSince.IsZero() || (expiries-l.permitExpiries).Abs() > rounding {
			l.stuckSince = c.sent
			l.permitExpiries = expiries
		}
		l.backoffUntil = c.nextPoll(retryAfter, min(c.sent.Sub(l.stuckSince), rarestPoll))
	}
}

func (c *Call[D]) nextPoll(retryAfter, atMost time.Duration) time.Time {
	wait := max(min(retryAfter, atMost), time.Millisecond)
	return c.sent.Add(wait + rand.N(wait/8)) // or the fastest process would win each time
}

// SitOutOutage returns a call whose request was not applied to the front of the queue, and reports whether it has. Only a
// line that has had to wait does so. Otherwise, a short outage would fail its whole backlog.
func (c *Call[D]) SitOutOutage() bool {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	if c.line.hasWaited {
		c.line.noteOutage()
		c.putBack(time.Now().Add(outagePoll))
	}
	return c.line.hasWaited
}

// KeepsPace reports whether a take that has failed open may go ahead. If a limit has been holding its line back, it must
// wait for the line's pace, and returns to the queue until then. Without a pace, it waits until the calls from
// before the outage have left.
func (c *Call[D]) KeepsPace() bool {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	l, now := c.line, time.Now()
	if !l.hasWaited {
		return true
	}
	l.noteOutage()
	c.putBack(now.Add(outagePoll))
	at, hasPace := l.pace.next(&c.wish)
	if !hasPace && !l.hasCallFromBeforeOutage() {
		l.pollAt = now
		l.detach(c)
		return true
	}
	isFirst := l.queue.Front() == c.place && len(l.asking)+len(l.holders) == 0
	if !hasPace || !isFirst {
		return false
	}
	if at.Before(l.pollAt) {
		l.pollAt = at
	}
	if at.After(now) {
		return false
	}
	if now.Sub(at) > lateness {
		at = now
	}
	l.pace.record(&c.wish, at)
	l.detach(c)
	return true
}

// putBack returns a call that has asked to its place in the queue.
func (c *Call[D]) putBack(askAt time.Time) {
	l := c.line
	l.detach(c)
	l.requeue(c)
	if l.queue.Front() == c.place { // later calls must not keep putting off the first
		l.pollAt = askAt
	}
}

// Allowed records that the cluster has allowed a call. If it reports true, call [Call.AwaitTurn] next.
func (c *Call[D]) Allowed(decision D, a Answer) (holdsTurn bool) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	l, now := c.line, time.Now()
	c.turn = turn[D]{decision, c.sent, c.lines.timeOf(a.Commit, c.sent, now).Add(a.Wait)}
	if n := len(l.holders); n > 0 && l.forecast.isOutdatedBy(&a) { // more new turns would fall between the old ones
		l.pollAt = l.holders[n-1].turn.at
	}
	// A slow request may get no wait, although earlier calls have yet to start.
	wouldOvertake := c.mustReturn || len(l.holders) > 0 || l.hasWaited && l.isBehindAsk(c)
	isLimitedTake := !c.wish.IsHold && len(a.Gates) > 0
	holdsTurn = a.Wait > 0 || wouldOvertake && isLimitedTake
	if c.mustReturn {
		return holdsTurn
	}
	l.detach(c)
	l.isInOutage = false
	l.stuckSince = time.Time{}
	l.backoffUntil = time.Time{}
	l.pace.learn(&c.wish, c.turn.at, &a)
	if !c.sent.Before(l.forecast.sent) {
		l.forecast = forecast{a, c.sent, c.turn.at, now.Sub(c.sent)}
	}
	if !holdsTurn {
		return false
	}
	l.hasWaited = true
	l.addHolder(c)
	if l.forecast.isStalled() && (l.hasUnjudged || a.Wait > longHold) {
		l.judgeQueue()
	}
	return true
}

// dismissIfTooFar ends the time of a take if its turn can't come before that, and reports whether it has. ahead has the
// tokens of the queue up to and including the take.
func (c *Call[D]) dismissIfTooFar(ahead *tokens) bool {
	l := c.line
	earliest, isExact := l.forecast.earliest(ahead)
	if !isExact && c.end.Sub(l.firstEnd) > lateness { // it may inherit the place of a call whose time ends sooner
		earliest = l.forecast.turn
	}
	if over := earliest.Sub(c.end); over > rounding && !c.wish.IsHold {
		c.end, c.tooFarBy = time.Now(), over
		l.detach(c)
		c.wake()
		return true
	}
	if c.end.Before(l.firstEnd) {
		l.firstEnd = c.end
	}
	return false
}

func (c *Call[D]) checkWanted(ctx context.Context) error {
	if c.lines.isClosed {
		return ErrClosed
	}
	return ctx.Err()
}

func (c *Call[D]) wake() {
	select {
	case c.alarm <- struct{}{}:
	default:
	}
}

// nap releases the lock until a time, if that isn't zero, or until anything happens that concerns the call.
func (c *Call[D]) nap(ctx context.Context, until time.Time) {
	c.lines.mu.Unlock()
	defer c.lines.mu.Lock()
	var timer <-chan time.Time
	if !until.IsZero() {
		timer = time.After(time.Until(until))
	}
	select {
	case <-timer:
	case <-c.alarm:
	case <-c.lines.closing:
	case <-ctx.Done():
	}
}
