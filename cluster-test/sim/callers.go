package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// caller sends one request at a time.
type caller struct {
	w    *world
	id   int
	rng  *rand.Rand
	cl   *send.Client
	http *http.Client

	leases []held // not ended yet
	holds  []held
}

// run sends requests until ctx ends, and waits for the last answer.
func (c *caller) run(ctx context.Context) {
	for pause(ctx, c.w.pace/2+upTo(c.rng, c.w.pace)) == nil {
		switch k := c.rng.IntN(100); {
		case k < 30:
			c.take()
		case k < 38:
			c.batch(false)
		case k < 44:
			c.batch(true)
		case k < 50:
			c.viaClient(c.newOp(check.Refund))
		case k < 56:
			c.viaClient(c.newOp(check.Peek))
		case k < 58:
			c.viaClient(c.newOp(check.Reset))
		case k < 68:
			c.lease()
		case k < 75:
			c.spend()
		case k < 77:
			c.spendBatch()
		case k < 86:
			c.hold()
		case k < 96:
			c.post(true)
		default:
			c.post(false)
		}
	}
}

// anonymous stands for anonymous takes of the policy pooled.
const anonymous = "pooled:anonymous"

// newOp returns an operation on a random bucket.
func (c *caller) newOp(kind check.OpKind) *check.Op {
	op := &check.Op{Kind: kind, Policy: c.anyPolicy(), Key: fmt.Sprintf("{t%d}-%d", c.rng.IntN(6), c.rng.IntN(2))}
	switch c.rng.IntN(40) {
	case 0:
		op.Policy = "nobody-has-written-it"
	case 1:
		op.Policy = "jobs"
	case 2, 3, 4:
		op.Policy = anonymous
	}
	if kind == check.Peek || kind == check.Reset {
		return op
	}
	op.Cost = 1 + c.rng.Int64N(3)
	if c.rng.IntN(10) == 0 {
		op.Cost = 1 + c.rng.Int64N(30)
	}
	if kind != check.Lease && c.rng.IntN(3) == 0 {
		op.RequestID = c.w.nextID()
	}
	if kind == check.Take {
		op.MaxWaitMS = c.maxWaitMS()
	}
	return op
}

// anyPolicy returns a random policy other than the one for permits.
func (c *caller) anyPolicy() string { return pick(c.rng, c.w.policies[:len(c.w.policies)-1]) }

// record calls request, which sends op, and adds op with its result to the history.
func (c *caller) record(op *check.Op, request func() (*check.Answer, error)) {
	op.Client, op.Call = c.id, c.w.rec.now()
	a, err := request()
	send.Conclude(op, a, err)
	c.w.rec.add(*op)
}

// viaClient sends op with the Go client.
func (c *caller) viaClient(op *check.Op) {
	ctx, cancel := c.requestContext()
	defer cancel()
	c.record(op, func() (*check.Answer, error) { return c.cl.Send(ctx, op) })
}

// viaBatch sends takes with one call of the Go client.
func (c *caller) viaBatch(takes []check.Op) {
	ctx, cancel := c.requestContext()
	defer cancel()
	for i := range takes {
		takes[i].Client, takes[i].Call = c.id, c.w.rec.now()
	}
	c.cl.SendBatch(ctx, takes)
	c.w.rec.add(takes...)
}

// viaJSON sends op to random nodes until one answers, at most attempts times. It often gives up on a node early.
func (c *caller) viaJSON(op *check.Op, attempts int) {
	c.record(op, func() (*check.Answer, error) {
		return send.Retry(attempts, func(attempt int) (*check.Answer, error) {
			if attempt > 0 {
				time.Sleep(upTo(c.rng, 100*time.Millisecond))
			}
			if c.rng.IntN(4) == 0 {
				return c.anyNode(upTo(c.rng, 10*time.Millisecond)).Send(op)
			}
			return c.anyNode(requestTimeout).Send(op)
		})
	})
}

// viaBinary sends b, which contains only op, to a random node.
func (c *caller) viaBinary(op *check.Op, b *api.Batch) {
	c.record(op, func() (*check.Answer, error) { return c.anyNode(requestTimeout).SendBinary(b) })
}

// requestTimeout is how long callers usually wait for an answer over HTTP.
const requestTimeout = 3 * time.Second

// requestContext returns the context for a call of the Go client.
func (c *caller) requestContext() (context.Context, context.CancelFunc) {
	d := 5 * time.Second
	if c.rng.IntN(4) == 0 { // so short that callers often give up during the commit
		d = upTo(c.rng, 20*time.Millisecond)
	}
	return context.WithTimeout(context.Background(), d)
}

// maxWaitMS chooses how long a take may wait, usually 0.
func (c *caller) maxWaitMS() int64 {
	if c.rng.IntN(4) > 0 {
		return 0
	}
	return 1 + c.rng.Int64N(5000)
}

func (c *caller) take() {
	op := c.newOp(check.Take)
	if c.rng.IntN(16) == 0 {
		op.MaxWaitMS, op.Overdraw = 0, true
	}
	c.viaClient(op)
}

// batch takes from several buckets with one call. If atomic, they are in the same shard.
func (c *caller) batch(atomic bool) {
	ops := make([]check.Op, 1+c.rng.IntN(4))
	tag, number := c.rng.IntN(6), c.w.serial.Add(1)
	for i := range ops {
		ops[i] = *c.newOp(check.Take)
		if !atomic {
			continue
		}
		if strings.HasPrefix(ops[i].Policy, "pooled") != strings.HasPrefix(ops[0].Policy, "pooled") {
			ops[i].Policy = ops[0].Policy // its keys are in another shard
		}
		ops[i].Key, ops[i].Atomic = fmt.Sprintf("{t%d}-%d", tag, c.rng.IntN(2)), number
	}
	c.viaBatch(ops)
}

// post takes or refunds over HTTP. With a request id, it tries again if there is no answer, sometimes
// with two nodes at the same time. Without one, the outcome stays unknown.
func (c *caller) post(withID bool) {
	op := c.newOp(check.Take)
	if c.rng.IntN(5) == 0 {
		op = c.newOp(check.Refund)
	}
	if !withID {
		op.RequestID = ""
		c.viaJSON(op, 1)
		return
	}
	op.RequestID = c.w.nextID()
	if c.rng.IntN(8) == 0 {
		c.record(op, func() (*check.Answer, error) { return c.postToTwoNodes(op) })
	} else {
		c.viaJSON(op, 1+c.rng.IntN(5))
	}
}

// postToTwoNodes sends the same request to two nodes at the same time. Both must return the same decision.
func (c *caller) postToTwoNodes(op *check.Op) (*check.Answer, error) {
	var answers [2]*check.Answer
	var errs [2]error
	var wg sync.WaitGroup
	for i := range answers {
		node := c.anyNode(requestTimeout)
		wg.Go(func() { answers[i], errs[i] = node.Send(op) })
	}
	wg.Wait()
	a, b := answers[0], answers[1]
	switch {
	case errs[0] != nil && errs[1] != nil:
		return nil, errors.Join(errs[:]...)
	case errs[0] != nil:
		return b, nil
	case errs[1] != nil:
		return a, nil
	case *a.Commit != *b.Commit || a.Allowed != b.Allowed || a.Refunded != b.Refunded:
		c.w.rec.report("request %s was sent twice and got different answers: %+v at %+v and %+v at %+v",
			op.RequestID, a, a.Commit, b, b.Commit)
	case !a.Duplicate && !b.Duplicate: // both can be duplicates, because nodes also send requests again
		c.w.rec.report("request %s was sent twice, but neither answer is a duplicate", op.RequestID)
	case a.Duplicate:
		return b, nil
	}
	return a, nil
}

func (c *caller) anyNode(timeout time.Duration) send.HTTP {
	return c.node(pick(c.rng, c.w.known()), timeout)
}

func (c *caller) node(addr string, timeout time.Duration) send.HTTP {
	return send.HTTP{Client: c.http, Addr: addr, Timeout: timeout}
}
