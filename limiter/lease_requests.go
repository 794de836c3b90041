package limiter

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
)

// leaseRequests sends one shard this node's requests for leases, and what it spent. It sends
// one batch at a time with all that waits. Each shard has its own session, so a retry never
// applies a batch twice. The goroutine ends when nothing waits.
type leaseRequests struct {
	m       *localBuckets
	shard   uint32
	session api.Session

	queue   []*lease.Request // guarded by m.mu
	running bool             // guarded by m.mu
}

const (
	// requestOps bounds the operations of a batch. It must fit in one log entry, because a
	// session's batch can't be split.
	requestOps = 256
	// requestTimeout is for one attempt.
	requestTimeout = 5 * time.Second
	// requestRetryFor is how long a batch with an unknown outcome is tried again. Shards
	// remember a session for longer. After that, leases that it was granted expire, and
	// tokens that it reported as spent may be charged a second time.
	requestRetryFor  = 2 * time.Minute
	requestRetryWait = 500 * time.Millisecond
)

// send is [lease.Config.Send].
func (m *localBuckets) send(r *lease.Request) {
	shard := m.l.catalog.Route(api.Slot(r.Entry().Key()))
	if m.life.Err() != nil {
		r.End(m.l.now(), m.life.Err())
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.requests[shard]
	if q == nil {
		q = &leaseRequests{m: m, shard: shard}
		rand.Read(q.session.ID[:]) // never fails
		m.requests[shard] = q
	}
	q.queue = append(q.queue, r)
	if !q.running {
		q.running = true
		go q.run()
	}
}

func (q *leaseRequests) run() {
	for requests := q.next(); len(requests) > 0; requests = q.next() {
		err := q.sendBatch(requests)
		now := q.m.l.now()
		for _, r := range requests {
			r.End(now, err)
		}
	}
}

// next takes the requests for one batch from the queue. If there are none, run ends.
func (q *leaseRequests) next() []*lease.Request {
	q.m.mu.Lock()
	defer q.m.mu.Unlock()
	n, ops := 0, 0
	for n < len(q.queue) && (n == 0 || ops+len(q.queue[n].Ops) <= requestOps) {
		ops += len(q.queue[n].Ops)
		n++
	}
	requests := q.queue[:n:n]
	q.queue = q.queue[n:]
	q.running = n > 0
	return requests
}

// sendBatch sends one batch and delivers the results. Its error is for the requests that got
// no result.
func (q *leaseRequests) sendBatch(requests []*lease.Request) error {
	q.session.Acked = q.session.Seq
	q.session.Seq++
	b := &api.Batch{Session: q.session}
	for _, r := range requests {
		ref := b.Ref(r.Entry().Policy())
		for _, op := range r.Ops {
			if !op.Kind.OnHold() {
				op.Policy = ref
			}
			b.Add(op)
		}
	}
	breaker := q.m.l.breaker(q.shard)
	maybeApplied := false
	for began := time.Now(); ; {
		reply, err := q.attempt(b)
		if err == nil {
			breaker.Success()
			return deliver(requests, reply)
		}
		p := api.AsProblem(err)
		if isUnavailable(p.Code) {
			breaker.Failure(q.m.l.now())
		}
		maybeApplied = maybeApplied || p.Outcome != api.NotApplied
		if !maybeApplied || !p.Retryable || time.Since(began) > requestRetryFor || !pause(q.m.life, requestRetryWait) {
			return err
		}
	}
}

func (q *leaseRequests) attempt(b *api.Batch) ([]byte, error) {
	ctx, cancel := context.WithTimeout(q.m.life, requestTimeout)
	defer cancel()
	pl, err := q.m.l.plan(ctx, b, false, Options{})
	if err != nil {
		return nil, err
	}
	return q.m.l.decide(ctx, pl, Options{})
}

// deliver gives each request its results. It returns the last error after which a request
// should be tried again.
func deliver(requests []*lease.Request, encoded []byte) (last error) {
	reply, err := api.DecodeReply(encoded)
	if err != nil {
		return api.NewProblem(api.OutcomeUnknown, "%v", err)
	}
	for _, r := range requests {
		for i := range r.Ops {
			var res api.Result
			if _, err := reply.Next(&res); err != nil {
				return api.NewProblem(api.OutcomeUnknown, "%v", err)
			}
			switch {
			case !res.Status.Bare():
				r.Result(i, &reply.Sets[res.Set], &res)
			case res.Status != api.StatusError || !res.Code.Info().Retryable:
				r.Result(i, nil, &res)
			default:
				last = api.NewProblem(res.Code, "%s", res.Detail)
			}
		}
	}
	return last
}
