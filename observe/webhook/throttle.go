package webhook

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Bounds of the open requests in each lane. First attempts always get startOpen, or one that hangs would hold up all others.
	startOpen = 8
	maxOpen   = 256

	// slowResponse is the time at which a response stops raising the limit. Those on their way still raise it by about a
	// quarter, so a receiver's queue stays well below requestTimeout.
	slowResponse = requestTimeout / 2

	holdFor     = 2 * time.Second // after a cut, the limit doesn't rise
	forgetAfter = time.Minute     // a cut no longer slows the rise, and a limit that nobody has used starts anew

	// Between retries, if even a single one is too much.
	minPause = 250 * time.Millisecond
	maxPause = 8 * time.Second
)

// A lane has its own open requests, so that warnings on which the receiver hangs leave room for new ones.
type lane int

const (
	firstAttempts lane = iota
	retries            // also those that had to wait when the receiver was overloaded
)

// throttle finds out how many requests the receiver can handle, much like TCP. Nodes don't tell each other, because all
// of them see the same delays and rejections.
//
//   - Each success raises the limit, and the faster it is, the more. So it doubles with each round trip of a fast receiver.
//   - An overload cuts it. It then rises by only one with each round trip.
//   - Retry-After stops all requests.
//   - None of that follows from a warning that is rejected again, right after another one has arrived. Only that
//     one waits.
type throttle struct {
	refusedFirst atomic.Uint64 // counts the first attempts that were rejected

	mu        sync.Mutex
	open      [2]int // by lane
	isFailing bool   // there was a rejection since the last success
	cuts      uint64
	freed     chan struct{} // closed when a request ends; nil if nobody waits
	receiver
}

// receiver is what a throttle has learned about one URL.
type receiver struct {
	url           string
	limit         float64       // for each lane; 1 to maxOpen
	pause         time.Duration // the last one, or 0 after a success
	restUntil     [2]time.Time  // by lane
	cutAt, usedAt time.Time
}

// ticket is the permission for one request.
type ticket struct {
	lane lane
	url  string
	at   time.Time
	cuts uint64
}

// enter returns a ticket, which must be passed to leave. If there is none, it waits for up to pollEvery and returns false,
// because the URL may change meanwhile. An empty URL stands for the last one.
func (t *throttle) enter(ctx context.Context, url string, l lane) (ticket, bool) {
	tk, freed := t.tryEnter(url, l)
	if freed == nil {
		return tk, true
	}
	select {
	case <-freed:
	case <-time.After(pollEvery):
	case <-ctx.Done():
	}
	return ticket{}, false
}

func (t *throttle) tryEnter(url string, l lane) (_ ticket, orWaitFor <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if url != "" && url != t.url {
		t.receiver = receiver{url: url}
	}
	if now.Sub(t.usedAt) > forgetAfter {
		t.limit = startOpen
	}
	t.usedAt = now

	limit := int(t.limit)
	if l == firstAttempts {
		limit = max(limit, startOpen)
	}
	if t.open[l] < limit && !now.Before(t.restUntil[l]) {
		t.open[l]++
		return ticket{l, url, now, t.cuts}, nil
	}
	if t.freed == nil {
		t.freed = make(chan struct{})
	}
	return ticket{}, t.freed
}

// leave ends a request with the result of [Client.post]. wasRefused belongs to its warning, and leave updates it.
func (t *throttle) leave(tk ticket, err error, wasRefused *bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch r := rejectionIn(err); {
	case tk.url != t.url:
	case err == nil:
		t.isFailing = false
		t.raise(tk)
	case r.isOverload || r.retryAfter > 0:
		if isOwnFault := *wasRefused && !t.isFailing; !isOwnFault {
			t.rest(firstAttempts, r.retryAfter)
			t.rest(retries, r.retryAfter)
			t.cut(tk, r.isTimeout)
		}
		*wasRefused, t.isFailing = true, true
		if tk.lane == firstAttempts {
			t.refusedFirst.Add(1)
		}
	}
	t.open[tk.lane]--
	if t.freed != nil {
		close(t.freed)
		t.freed = nil
	}
}

func (t *throttle) raise(tk ticket) {
	t.pause = 0
	sinceCut := time.Since(t.cutAt)
	isUntested := float64(2*t.open[tk.lane]) < t.limit // a trickle says nothing about a flood
	if isUntested || sinceCut < holdFor {
		return
	}
	step := max(0, 1-time.Since(tk.at).Seconds()/slowResponse.Seconds())
	if sinceCut < forgetAfter {
		step /= t.limit
	}
	t.limit = min(t.limit+step, maxOpen)
}

func (t *throttle) cut(tk ticket, isTimeout bool) {
	if tk.cuts != t.cuts { // it was sent under an earlier limit
		return
	}
	if t.limit < 2 {
		t.pause = min(max(2*t.pause, minPause), maxPause)
		t.rest(retries, t.pause)
	}
	t.limit = max(t.limit/2, 1)
	if isTimeout { // the receiver may still be working on all that have timed out
		t.limit = min(t.limit, startOpen)
	}
	t.cuts++
	t.cutAt = time.Now()
}

func (t *throttle) rest(l lane, d time.Duration) {
	if until := time.Now().Add(d); until.After(t.restUntil[l]) {
		t.restUntil[l] = until
	}
}
