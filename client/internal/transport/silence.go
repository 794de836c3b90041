package transport

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

// A node that is paused, or has lost its power or its network, closes no connection. A late answer alone doesn't show
// that, because the node may be busy, or waiting for a new leader. So the client then pings it, and counts it as silent
// for as long as it answers nothing at all.

const (
	// LateAfter is how long a request waits, beyond the round trip, before its node is pinged.
	LateAfter = 100 * time.Millisecond
	// pingPatience is how long a ping may take, beyond its round trips. The sum of both is a little less than
	// the cluster needs to give up on a silent leader.
	pingPatience = 200 * time.Millisecond
	// silencePoll is how often a late request looks at the ping.
	silencePoll = 20 * time.Millisecond
	// maxSilence is how long a silent node is pinged. After that, it gets another chance.
	maxSilence = time.Minute
)

// ErrSilent is the cause with which [Node.UntilSilent] ends a context.
var ErrSilent = errors.New("no response, not even to a ping")

// pulse tracks whether a node answers.
type pulse struct {
	pinging  atomic.Bool
	deadline atomic.Pointer[time.Time] // for any answer; nil unless a request has been late since the last one
	heardAt  atomic.Pointer[time.Time] // of the last answer
	isKnown  atomic.Bool               // the node has answered a batch, so its round trip is known or being measured
}

func (n *Node) isSilent() bool {
	deadline := n.pulse.deadline.Load()
	return deadline != nil && time.Now().After(*deadline)
}

func (p *pulse) recordAnswer() {
	p.heardAt.Store(new(time.Now()))
	p.deadline.Store(nil)
}

// UntilSilent returns a context for one request. It also ends if the node is silent, and canLeave says that there is
// another one. guess is the round trip to assume for a node that has not answered yet.
func (n *Node) UntilSilent(ctx context.Context, guess time.Duration, canLeave func() bool) (context.Context, func()) {
	roundTrip := guess
	if n.pulse.isKnown.Load() {
		roundTrip = n.RoundTrip()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(LateAfter+roundTrip, func() {
		for ctx.Err() == nil {
			if n.isSilent() && canLeave() {
				cancel(ErrSilent)
				return
			}
			n.expectAnswer(roundTrip)
			_ = backoff.Sleep(ctx, silencePoll)
		}
	})
	return ctx, func() { late.Stop(); cancel(nil) }
}

// expectAnswer pings the node until it answers or refuses, unless it has only just answered.
func (n *Node) expectAnswer(roundTrip time.Duration) {
	if at := n.pulse.heardAt.Load(); at != nil && time.Since(*at) < LateAfter {
		return
	}
	n.pulse.deadline.CompareAndSwap(nil, new(time.Now().Add(pingPatience+ColdTrips*roundTrip)))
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
	_, err := n.Do(ctx, &Request{Method: http.MethodGet, Path: "/v1/version"})
	return err != nil && ctx.Err() != nil
}
