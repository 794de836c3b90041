package webhook

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/internal/util/poll"
)

const (
	giveUpAfter = 72 * time.Hour
	minDelay    = time.Second      // before the first retry; it doubles with each one
	maxDelay    = 30 * time.Second // with requestTimeout, less than a minute

	// A sender is just fast enough to try its whole backlog within roundTime. That leaves the CPU to the takes.
	roundTime = 50 * time.Second
	minRate   = 500 // attempts per second
	burst     = 8   // attempts that start together

	pollEvery = 200 * time.Millisecond // for new warnings, and for acks
	maxAcks   = 2048                   // in one entry, so that it is applied within a millisecond
	logEvery  = time.Minute
)

// Sender delivers the warnings of one shard, for one term of its leader.
type Sender struct {
	Client *Client
	Queue  *outbox.Queue
	// URL returns where warnings go. An error counts as a failed attempt.
	URL func() (string, error)
	// Now returns the shard's time of day.
	Now func() time.Time
	// Ack removes warnings from Queue, through the log.
	Ack    func(context.Context, []fsm.Ack) error
	Stats  *Stats
	Logger *slog.Logger

	pace     *rate.Limiter
	tasks    sync.WaitGroup
	retryURL string // as retry has last seen it

	mu       sync.Mutex
	failed   []attempt // in the order of their failures
	acks     []fsm.Ack
	loggedAt time.Time
}

// Stats outlast a sender.
type Stats struct {
	Delivered, Failed atomic.Uint64 // attempts
	lastError         atomic.Value  // a string
}

// LastError says why an attempt failed. It is empty if none has since the queue was last empty.
func (s *Stats) LastError() string {
	text, _ := s.lastError.Load().(string)
	return text
}

type attempt struct {
	outbox.Item
	wasRefused bool          // see [throttle.leave]
	delay      time.Duration // since the previous one
	due        time.Time
}

// Run delivers until ctx ends. Call it once.
func (s *Sender) Run(ctx context.Context) {
	defer s.Stats.lastError.Store("")
	s.pace = rate.NewLimiter(minRate, 4*burst) // with room to make up for a late timer
	var seen uint64
	unseen := func() (list []attempt) {
		for _, it := range s.Queue.After(seen) {
			list, seen = append(list, attempt{Item: it}), it.Number
		}
		return list
	}
	s.failed = unseen() // earlier leaders may have tried these, so they must not hold up new ones
	s.tasks.Go(func() {
		poll.Every(ctx, pollEvery, func(ctx context.Context) { s.start(ctx, unseen(), firstAttempts) })
	})
	s.tasks.Go(func() { poll.Every(ctx, minDelay, s.retry) })
	poll.Every(ctx, pollEvery, s.acknowledge)
	s.tasks.Wait()
}

// retry starts the retries that are due.
func (s *Sender) retry(ctx context.Context) {
	var due []attempt
	now := time.Now()
	url, _ := s.URL()
	isNewURL := url != s.retryURL // the former receiver may have asked for an hour
	s.retryURL = url
	s.mu.Lock()
	s.failed = slices.DeleteFunc(s.failed, func(a attempt) bool {
		if a.due.After(now) && !isNewURL {
			return false
		}
		due = append(due, a)
		return true
	})
	if len(s.failed) == 0 {
		s.failed = nil // frees the memory of a backlog
	}
	s.mu.Unlock()
	s.start(ctx, due, retries)
}

// start starts attempts at the sender's pace, as far as the receiver can handle them. It doesn't wait for their results.
func (s *Sender) start(ctx context.Context, list []attempt, l lane) {
	throttle := &s.Client.throttle
	refused := throttle.refusedFirst.Load()
	for unpaced := 0; len(list) > 0 && ctx.Err() == nil; {
		a := list[0]
		if !s.Queue.Has(a.Item) { // after a split, or "off"
			list = list[1:]
			continue
		}
		if unpaced == 0 {
			s.adjustPace()
			if unpaced = min(burst, len(list)); s.pace.WaitN(ctx, unpaced) != nil {
				return
			}
		}
		isBacklog := l == firstAttempts && len(list) > startOpen && throttle.refusedFirst.Load() != refused
		if isBacklog { // it must not hold up newer warnings
			s.mu.Lock()
			s.failed = append(s.failed, list...)
			s.mu.Unlock()
			return
		}
		url, urlErr := s.URL()
		if tk, ok := throttle.enter(ctx, url, l); ok {
			s.tasks.Go(func() { s.try(ctx, a, tk, urlErr) })
			list, unpaced = list[1:], unpaced-1
		}
	}
}

// adjustPace follows a backlog that grows. It slows down only near the end, or the last warnings would be late.
func (s *Sender) adjustPace() {
	backlog := s.Queue.Backlog().Len
	if needed := rate.Limit(float64(backlog) / roundTime.Seconds()); needed > s.pace.Limit() || backlog < minRate {
		s.pace.SetLimit(max(minRate, needed))
	}
}

// try makes an attempt, unless err says why there is no URL.
func (s *Sender) try(ctx context.Context, a attempt, tk ticket, err error) {
	now, url := s.Now(), tk.url
	if err == nil {
		err = s.Client.post(ctx, url, a.Message, now)
	}
	s.Client.throttle.leave(tk, cmp.Or(ctx.Err(), err), &a.wasRefused) // the end of a term says nothing about the receiver
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.Stats.Delivered.Add(1)
	} else if url != "" {
		s.noteFailure(url, err)
	}
	if err == nil || now.Sub(time.Unix(0, a.Wall())) >= giveUpAfter {
		s.acks = append(s.acks, fsm.Ack{ID: a.ID(), Dropped: err != nil})
		return
	}
	a.delay = min(max(2*a.delay, minDelay), maxDelay)
	// Without jitter, warnings that have failed together would come back together.
	jittered := max(minDelay, a.delay-rand.N(a.delay/4))
	a.due = time.Now().Add(rejectionIn(err).retryAfter + jittered) // so that others go first after a rest
	s.failed = append(s.failed, a)
}

// noteFailure needs s.mu.
func (s *Sender) noteFailure(url string, err error) {
	s.Stats.Failed.Add(1)
	s.Stats.lastError.Store(err.Error())
	if time.Since(s.loggedAt) >= logEvery {
		s.loggedAt = time.Now()
		s.Logger.Warn("could not deliver a webhook; each is retried for three days",
			"url", api.RedactWebhookURL(url), "error", err, "pending", s.Queue.Backlog().Len)
	}
}

func (s *Sender) acknowledge(ctx context.Context) {
	s.mu.Lock()
	acks := s.acks
	s.acks = nil
	s.mu.Unlock()
	for some := range slices.Chunk(acks, maxAcks) {
		if s.Ack(ctx, some) != nil { // for example during a transfer of leadership, which may fail
			s.mu.Lock()
			s.acks = append(s.acks, some...)
			s.mu.Unlock()
		}
	}
	if s.Queue.Backlog().Len == 0 {
		s.Stats.lastError.Store("")
	}
}
