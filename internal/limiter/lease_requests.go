package limiter

import (
	"crypto/rand"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// leaseQueue sends this node's lease requests and syncs to one shard, one batch at a time. Each shard has
// its own session, so a retry never applies a batch twice. A goroutine runs only while the queue is not
// empty.
type leaseQueue struct {
	limiter *Limiter
	breaker *breaker.Breaker // of the shard
	session wire.Session

	mu      sync.Mutex
	queue   []*membucket.StoreRequest
	running bool
}

const (
	// maxRequestOps bounds the operations of a batch. It must fit in one log entry, because a
	// session's batch can't be split.
	maxRequestOps = 256
	// requestTimeout is for one attempt.
	requestTimeout = 5 * time.Second
	// requestRetryFor is how long a batch with an unknown outcome is tried again. Shards
	// remember a session for longer. If the node gives up, any leases that the batch obtained
	// expire, and the tokens that it reported as spent may be charged twice.
	requestRetryFor  = 2 * time.Minute
	requestRetryWait = 500 * time.Millisecond
)

// queueLeaseRequest implements [membucket.Config.Send].
func (l *Limiter) queueLeaseRequest(r *membucket.StoreRequest) {
	if err := l.background.Err(); err != nil {
		r.End(err)
		return
	}
	l.link(l.catalog.Route(api.Slot(r.Key))).leases.push(r)
}

func newLeaseQueue(l *Limiter, b *breaker.Breaker) *leaseQueue {
	q := &leaseQueue{limiter: l, breaker: b}
	rand.Read(q.session.ID[:]) // never fails
	return q
}

func (q *leaseQueue) push(r *membucket.StoreRequest) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, r)
	if !q.running {
		q.running = true
		go q.run()
	}
}

func (q *leaseQueue) run() {
	for requests := q.next(); len(requests) > 0; requests = q.next() {
		err := q.sendBatch(requests)
		for _, r := range requests {
			r.End(err)
		}
	}
}

// next takes the requests for one batch from the queue. If there are none, run ends.
func (q *leaseQueue) next() []*membucket.StoreRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, ops := 0, 0
	for n < len(q.queue) && (n == 0 || ops+len(q.queue[n].Ops) <= maxRequestOps) {
		ops += len(q.queue[n].Ops)
		n++
	}
	requests := q.queue[:n:n]
	q.queue = q.queue[n:]
	q.running = n > 0
	return requests
}

// sendBatch sends one batch and delivers the results. The error applies to requests without a result.
func (q *leaseQueue) sendBatch(requests []*membucket.StoreRequest) error {
	q.session.Acked = q.session.Seq
	q.session.Seq++
	b := &wire.Batch{Session: q.session}
	for _, r := range requests {
		ref := b.Ref(r.Policy)
		for _, op := range r.Ops {
			if !op.Kind.ActsOnHold() {
				op.Policy = ref
			}
			b.Add(op)
		}
	}
	reply, err := q.sendUntilKnown(b)
	if err != nil {
		return err
	}
	return deliver(requests, reply)
}

// sendUntilKnown sends a batch. If it may have been applied, it keeps trying for much longer than
// [Limiter.sendWithRetries] would, because the next batch would report the same tokens again.
func (q *leaseQueue) sendUntilKnown(b *wire.Batch) ([]byte, error) {
	maybeApplied := false
	for began := time.Now(); ; {
		reply, err := q.limiter.doInBackground(b, requestTimeout)
		if err == nil {
			q.breaker.RecordSuccess()
			return reply, nil
		}
		p := api.AsProblem(err)
		if breaker.IsOutage(p) {
			q.breaker.RecordFailure(began, p)
		}
		maybeApplied = maybeApplied || p.Outcome != api.NotApplied
		retry := maybeApplied && p.Retryable && time.Since(began) <= requestRetryFor
		if !retry || !pause(q.limiter.background, requestRetryWait) {
			return nil, err
		}
	}
}

// deliver gives each request its results. It returns the last retryable error.
func deliver(requests []*membucket.StoreRequest, encoded []byte) (last error) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return malformed(err)
	}
	for _, r := range requests {
		for i := range r.Ops {
			var res wire.Result
			if _, err := reply.Next(&res); err != nil {
				return malformed(err)
			}
			switch {
			case res.Status.HasLimits():
				r.Result(i, &reply.Sets[res.Set], &res)
			case res.Status != wire.StatusError || !res.Code.Info().Retryable:
				r.Result(i, nil, &res)
			default:
				last = res.Problem()
			}
		}
	}
	return last
}
