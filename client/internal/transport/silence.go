package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// A node that is paused, or has lost its power or its network, closes no connection. A late answer alone doesn't show
// that, because the node may be busy, or waiting for a new leader.

const (
	// LateAfter is how long a request waits, beyond the round trip, before its node is pinged.
	LateAfter = 100 * time.Millisecond
	// pingPatience is how long a ping may take, beyond its round trips. The sum of both is a little less than
	// the cluster needs to give up on an unresponsive leader.
	pingPatience = 200 * time.Millisecond
	// silencePoll is how often a late request looks at the ping.
	silencePoll = 20 * time.Millisecond
	// maxSilence is how long an unresponsive node is pinged. After that, it gets another chance.
	maxSilence = time.Minute
	// slowMemory is for how long a slowReply adds patience.
	slowMemory = 10 * time.Second
)

// ErrSilent is the error of [Node.SendUnlessSilent] if it has left the node.
var ErrSilent = errors.New("no response, not even to a ping")

// pulse tracks whether a node answers.
type pulse struct {
	pinging   atomic.Bool
	question  atomic.Pointer[question] // nil unless a request has been late since the last answer
	heardAt   moment                   // of the last byte
	unreadyAt moment                   // of the last rejection of callReady
	isKnown   atomic.Bool              // the node has answered a batch, so its round trip is known or being measured

	slow atomic.Pointer[slowReply] // the latest, if [Node.IsOnly]

	mu       sync.Mutex // guards the rest
	waiting  []*attempt // the oldest first
	watching bool       // watchAttempts is running
}

// question is a ping that any answer settles.
type question struct {
	at       time.Time
	patience time.Duration
}

// slowReply is a reply that took longer than an unresponsive connection is waited for.
type slowReply struct {
	at   time.Time
	took time.Duration
}

func (n *Node) isSilent() bool {
	q := n.pulse.question.Load()
	return q != nil && n.transport.cfg.Freezes.Since(q.at) > q.patience
}

func (p *pulse) recordAnswer() {
	p.heardAt.setNow()
	p.question.Store(nil)
}

// SendUnlessSilent is like [Node.Send], but gives up if the node is unresponsive, and canLeave says that there is
// another one. guess is the round trip to assume for a node that has not answered yet.
func (n *Node) SendUnlessSilent(ctx context.Context, batch batcher.Request, forward Forwarding, guess time.Duration,
	canLeave func() bool) (*wire.Reply, error) {
	a := &attempt{start: time.Now(), roundTrip: guess, tries: batch.Tries, canLeave: canLeave}
	a.ended = make(chan struct{})
	if n.pulse.isKnown.Load() {
		a.roundTrip = n.RoundTrip()
	}
	if n.pulse.add(a) {
		n.transport.tasks.Go(n.watchAttempts)
	}
	defer n.pulse.remove(a)
	reply, err := n.decodeReply(n.callWithin(ctx, a, call{forward, batch}))
	if err == nil && n.IsOnly {
		if took := time.Since(a.start); took > LateAfter+pingPatience {
			n.pulse.slow.Store(&slowReply{time.Now(), took})
		}
	}
	return reply, err
}

// add adds an attempt, and reports whether [Node.watchAttempts] must be started.
func (p *pulse) add(a *attempt) (isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isFirst, p.watching, p.waiting = !p.watching, true, append(p.waiting, a)
	return isFirst
}

func (p *pulse) remove(a *attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = slices.DeleteFunc(p.waiting, func(other *attempt) bool { return other == a })
}

// stillWaiting returns the attempts. If there are none, the next one needs a new watcher.
func (p *pulse) stillWaiting() []*attempt {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watching = len(p.waiting) > 0
	return slices.Clone(p.waiting)
}

// watchAttempts looks at the oldest attempt until there is none. A timer for each would cost a twentieth of the speed.
func (n *Node) watchAttempts() {
	for wait := LateAfter; backoff.Sleep(n.transport.tasks.Context(), wait) == nil; {
		waiting := n.pulse.stillWaiting()
		if len(waiting) == 0 {
			return
		}
		for _, a := range waiting {
			a.setTimer()
		}
		oldest := waiting[0]
		if wait = LateAfter + oldest.roundTrip - time.Since(oldest.start); wait > 0 {
			wait = min(wait, AttemptTimeout/2) // so that no attempt gets its timer too late
			continue
		}
		wait = silencePoll
		if n.IsOnly {
			n.leaveSilentConnections(waiting)
			continue
		}
		if !n.isSilent() || !oldest.canLeave() {
			n.expectAnswer(oldest.roundTrip)
			continue
		}
		for _, a := range waiting {
			a.leave()
		}
	}
}

// leaveSilentConnections tests a new connection, because behind a load balancer a ping says nothing about the others.
// The patience grows so that a shard that is only slow gets to answer.
func (n *Node) leaveSilentConnections(waiting []*attempt) {
	patience := LateAfter + pingPatience + waiting[0].roundTrip
	if slow := n.pulse.slow.Load(); slow != nil && time.Since(slow.at) < slowMemory {
		patience = max(patience, 2*slow.took)
	}
	late := slices.DeleteFunc(waiting, func(a *attempt) bool { return time.Since(a.start) < patience<<min(a.tries, 8) })
	if len(late) == 0 {
		return
	}
	if !n.Reconnect() && (n.HasStream() || n.pulse.unreadyAt.age() < pingPatience) { // a proxy may choose for each request
		return
	}
	ctx, cancel := context.WithTimeout(n.transport.tasks.Context(), pingPatience+ColdTrips*late[0].roundTrip)
	defer cancel()
	if _, err := n.call(ctx, call{callReady, batcher.Request{NeedsOwnPlace: true}}); err != nil {
		if ctx.Err() == nil {
			n.pulse.unreadyAt.setNow()
		}
		return
	}
	for _, a := range late {
		a.leave()
	}
	if l := n.link.Load(); l != nil {
		l.cancelAbandoned()
	}
}

// expectAnswer pings the node until it answers or refuses the connection, unless it has only just answered.
func (n *Node) expectAnswer(roundTrip time.Duration) {
	if n.pulse.heardAt.age() < LateAfter {
		return
	}
	n.pulse.question.CompareAndSwap(nil, &question{time.Now(), pingPatience + ColdTrips*roundTrip})
	if n.pulse.pinging.Swap(true) {
		return
	}
	n.transport.tasks.Go(func() {
		defer n.pulse.pinging.Store(false)
		ctx, cancel := context.WithTimeout(n.transport.tasks.Context(), maxSilence)
		defer cancel()
		for n.pingTimesOut(ctx) && ctx.Err() == nil {
		}
		n.pulse.recordAnswer()
	})
}

func (n *Node) pingTimesOut(ctx context.Context) bool {
	// This is shorter than the timeouts for connecting, which would look like an answer.
	ctx, cancel := context.WithTimeout(ctx, AttemptTimeout*3/4)
	defer cancel()
	err := n.ping(ctx, false)
	return err != nil && ctx.Err() != nil || errors.Is(err, errDead)
}
