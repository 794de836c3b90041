package limiter

import (
	"crypto/rand"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// leaseQueue sends this node's lease requests and syncs to one shard, one batch at a time. Each shard has
// its own session, so a retry never applies a batch twice. A goroutine runs only while the queue is not
// empty.
type leaseQueue struct {
	limiter *Limiter
	shard   uint32
	session wire.Session

	mu      sync.Mutex
	queue   []*membucket.Request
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
func (l *Limiter) queueLeaseRequest(r *membucket.Request) {
	if err := l.background.Err(); err != nil {
		r.End(err)
		return
	}
	shard := l.catalog.Route(api.Slot(r.Key))
	q, ok := l.leaseQueues.Load(shard)
	if !ok {
		var session wire.Session
		rand.Read(session.ID[:]) // never fails
		q, _ = l.leaseQueues.LoadOrStore(shard, &leaseQueue{limiter: l, shard: shard, session: session})
	}
	q.(*leaseQueue).push(r)
}

func (q *leaseQueue) push(r *membucket.Request) {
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
func (q *leaseQueue) next() []*membucket.Request {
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
func (q *leaseQueue) sendBatch(requests []*membucket.Request) error {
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
	l := q.limiter
	maybeApplied := false
	for began := time.Now(); ; {
		reply, err := l.doInBackground(b, requestTimeout)
		if err == nil {
			l.breaker(q.shard).RecordSuccess()
			return deliver(requests, reply)
		}
		p := api.AsProblem(err)
		if isUnavailable(p) {
			l.breaker(q.shard).RecordFailure(began, p)
		}
		maybeApplied = maybeApplied || p.Outcome != api.NotApplied
		retry := maybeApplied && p.Retryable && time.Since(began) <= requestRetryFor
		if !retry || !pause(l.background, requestRetryWait) {
			return err
		}
	}
}

// deliver gives each request its results. It returns the last retryable error.
func deliver(requests []*membucket.Request, encoded []byte) (last error) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return api.NewProblem(api.OutcomeUnknown, "%v", err)
	}
	for _, r := range requests {
		for i := range r.Ops {
			var res wire.Result
			if _, err := reply.Next(&res); err != nil {
				return api.NewProblem(api.OutcomeUnknown, "%v", err)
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
