package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/wire"
)

// Caller sends one request at a time.
type Caller struct {
	w    *Workload
	id   int
	rng  *rand.Rand
	cl   *send.Client
	http *http.Client

	leases []held // not ended yet
	holds  []held
	posted []check.Op // the last requests with an id, as they were before they were sent

	// Of the policies that keep their usage.
	reservations []held
	receipts     []*check.Op // takes that were not refunded yet

	// Of customers.
	purchases []*check.Op // takes, reservations and permits
	grants    []check.Op  // as they were before they were sent

	banned map[string][]api.OverrideID // by policy
}

// Run sends requests until ctx ends, and waits for the last answer.
func (c *Caller) Run(ctx context.Context) {
	for c.pause(ctx) {
		switch k := c.rng.IntN(147); {
		case k > 144:
			c.insist()
		case k > 100:
			c.Shop()
		case k == 100:
			_ = c.listCredits(pick(c.rng, c.w.Nodes()), pick(c.rng, withStatements), false)
		case k < 7:
			c.take()
		case k < 17:
			c.Bill()
		case k < 18:
			_ = c.ListUsageOf(pick(c.rng, c.w.Nodes()), pick(c.rng, c.w.Policies.billed).Name) // it may fail, but not be wrong
		case k < 24:
			c.plainOp()
		case k < 26:
			c.peekStale()
		case k < 29:
			c.disturbOffLog()
		case k < 30:
			c.drainIdleBucket()
		case k < 38:
			c.batch(false)
		case k < 44:
			c.batch(true)
		case k < 50:
			c.viaClient(c.newOp(wire.Refund))
		case k < 56:
			c.viaClient(c.newOp(wire.Peek))
		case k < 58:
			c.viaClient(c.newOp(wire.Reset))
		case k < 68:
			c.lease()
		case k < 75:
			c.spend()
		case k < 77:
			c.spendBatch()
		case k < 86:
			c.hold()
		case k < 89 && len(c.posted) > 0: // a late retry, which may find its key in another shard
			c.viaJSON(new(pick(c.rng, c.posted)), 1)
		case k < 96:
			c.post(true)
		default:
			c.post(false)
		}
	}
}

func (c *Caller) pause(ctx context.Context) bool { return pause(ctx, c.w.Pace/2+upTo(c.rng, c.w.Pace)) }

// tags is the number of hash tags. Each has two keys.
const tags = 6

func taggedKey(tag, n int) string { return fmt.Sprintf("{t%d}-%d", tag, n) }

// HotKey returns a random key that callers use, and its policy.
func (c *Caller) HotKey() (policy, key string) {
	return pick(c.rng, []string{c.anyPolicy(), billed}), taggedKey(c.rng.IntN(tags/2), 0)
}

func (c *Caller) newRequestID() string { return fmt.Sprint("r-", c.w.Journal.unique()) }

// newOp returns an operation on a random bucket.
func (c *Caller) newOp(kind wire.Kind) *check.Op {
	op := &check.Op{Kind: kind, Policy: c.anyPolicy(), Key: taggedKey(c.rng.IntN(tags), c.rng.IntN(2))}
	switch c.rng.IntN(40) {
	case 0:
		op.Policy = "nobody-has-written-it"
	case 1:
		op.Policy = "jobs"
	case 2, 3, 4:
		op.Policy = anonymous
	}
	if kind == wire.Peek || kind == wire.Reset {
		return op
	}
	op.Cost = 1 + c.rng.Int64N(3)
	if c.rng.IntN(10) == 0 {
		op.Cost = 1 + c.rng.Int64N(30)
	}
	if kind != wire.Lease && c.rng.IntN(3) == 0 {
		op.RequestID = c.newRequestID()
	}
	if kind == wire.Take {
		op.MaxWaitMS = c.maxWaitMS()
		if c.rng.IntN(8) == 0 { // an edit or an override may have removed this limit
			p := pick(c.rng, c.w.Policies.general)
			limit := pick(c.rng, slices.Concat(p.Limits, p.Pool))
			op.Policy, op.Costs = p.Name, map[string]int64{limit.Name: c.rng.Int64N(6)}
		}
	}
	return op
}

func (c *Caller) anyPolicy() string { return pick(c.rng, c.w.Policies.general).Name }

// plainOp sends an operation to a bucket without holds, waits or edits, so that its bound is checked over long
// intervals.
func (c *Caller) plainOp() {
	kind := wire.Take
	if c.rng.IntN(3) == 0 {
		kind = pick(c.rng, []wire.Kind{wire.Peek, wire.Peek, wire.Refund, wire.Refund, wire.Reset})
	}
	op := c.newOp(kind)
	op.Policy, op.MaxWaitMS, op.Costs = pick(c.rng, c.w.Policies.plain).Name, 0, nil
	if op.RequestID == "" {
		c.viaClient(op)
	} else {
		c.viaJSON(op, 1+c.rng.IntN(8))
	}
}

// insist repeats one take through one process, so that a policy with remember_denials caches its denial.
func (c *Caller) insist() {
	take := c.newOp(wire.Take)
	take.RequestID, take.MaxWaitMS, take.Costs = "", 0, nil
	take.Cost = pick(c.rng, []int64{3, 5, 20})
	if c.rng.IntN(3) == 0 {
		take.Policy = "slow"
	}
	node, usesClient := c.anyNode(requestTimeout), c.rng.IntN(2) == 0
	for range 8 + c.rng.IntN(8) {
		op := new(*take)
		if usesClient {
			c.viaClient(op)
		} else {
			c.record(op, func() (*oracle.Answer, error) { return node.Send(op) })
		}
		if op.Outcome != check.Done {
			return
		}
		if op.Answer.Source == api.SourceRemembered { // so that some takes come after the cache has expired
			time.Sleep(upTo(c.rng, 200*time.Millisecond))
		}
	}
}

// peekStale peeks at a node's own copy.
func (c *Caller) peekStale() {
	op := c.newOp(wire.Peek)
	op.Stale = true
	c.viaJSON(op, 1)
}

// record calls request, which sends op, and adds op with its result to the history.
func (c *Caller) record(op *check.Op, request func() (*oracle.Answer, error)) {
	c.w.Journal.record(c.id, op.Budgets(), func() {
		a, err := request()
		send.Conclude(op, a, err)
	})
}

// viaClient sends op with the Go client.
func (c *Caller) viaClient(op *check.Op) {
	ctx, cancel := c.requestContext()
	defer cancel()
	c.record(op, func() (*oracle.Answer, error) {
		answer, err := c.cl.Send(ctx, op)
		op.Left = ctx.Err() != nil
		return answer, err
	})
}

// viaBatch sends takes with one call of the Go client.
func (c *Caller) viaBatch(takes []*check.Op) {
	ctx, cancel := c.requestContext()
	defer cancel()
	c.w.Journal.record(c.id, takes, func() { c.cl.SendBatch(ctx, takes) })
}

// viaJSON sends op to random nodes until one answers, at most attempts times. It often gives up on a node early.
func (c *Caller) viaJSON(op *check.Op, attempts int) {
	c.record(op, func() (*oracle.Answer, error) {
		return send.Retry(attempts, func(attempt int) (*oracle.Answer, error) {
			if attempt > 0 {
				time.Sleep(upTo(c.rng, 100*time.Millisecond))
			}
			if c.givesUp() {
				return c.anyNode(upTo(c.rng, 10*time.Millisecond)).Send(op)
			}
			return c.anyNode(requestTimeout).Send(op)
		})
	})
}

// viaBinary sends op to a random node in a binary batch, once. The session can be zero.
func (c *Caller) viaBinary(op *check.Op, session wire.Session) {
	c.record(op, func() (*oracle.Answer, error) {
		b := send.Batch(op)
		b.Session = session
		return c.anyNode(requestTimeout).SendBinary(b)
	})
}

// requestTimeout is how long callers usually wait for an answer over HTTP.
const requestTimeout = 3 * time.Second

// givesUp chooses whether to wait only a moment for an answer.
func (c *Caller) givesUp() bool { return !c.w.Patient && c.rng.IntN(4) == 0 }

// requestContext returns the context for a call of the Go client.
func (c *Caller) requestContext() (context.Context, context.CancelFunc) {
	d := 5 * time.Second
	if c.givesUp() { // so short that callers often give up during the commit
		d = upTo(c.rng, 20*time.Millisecond)
	}
	return context.WithTimeout(context.Background(), d)
}

// maxWaitMS chooses how long a take may wait, usually 0.
func (c *Caller) maxWaitMS() int64 {
	if c.rng.IntN(4) > 0 {
		return 0
	}
	return 1 + c.rng.Int64N(5000)
}

func (c *Caller) take() {
	op := c.newOp(wire.Take)
	if c.rng.IntN(16) == 0 {
		op.MaxWaitMS, op.Overdraw = 0, true
	}
	c.viaClient(op)
}

// batch takes from several buckets with one call. If atomic, they usually have the same tag.
func (c *Caller) batch(atomic bool) {
	ops := make([]*check.Op, 1+c.rng.IntN(4))
	tag, number := c.rng.IntN(tags), c.w.Journal.unique()
	for i := range ops {
		ops[i] = c.newOp(wire.Take)
		if !atomic {
			continue
		}
		if strings.HasPrefix(ops[i].Policy, "pooled") != strings.HasPrefix(ops[0].Policy, "pooled") {
			ops[i].Policy = ops[0].Policy // its keys are in another shard
		}
		if c.rng.IntN(8) == 0 { // they may share a shard by luck, until it is split
			tag = c.rng.IntN(tags)
		}
		ops[i].Key, ops[i].Atomic = taggedKey(tag, c.rng.IntN(2)), number
	}
	if c.rng.IntN(3) == 0 {
		c.w.Journal.record(c.id, ops, func() { c.anyNode(requestTimeout).SendBatch(ops) })
	} else {
		c.viaBatch(ops)
	}
}

// TakeFromAllTags sends a batch with the Go client that most splits would divide. Some of its takes have request ids.
func (c *Caller) TakeFromAllTags() {
	var takes []*check.Op
	for _, tag := range c.rng.Perm(tags) {
		op := c.newOp(wire.Take)
		op.Key, op.MaxWaitMS = taggedKey(tag, 0), 0
		takes = append(takes, op)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	c.w.Journal.record(c.id, takes, func() { c.cl.SendBatch(ctx, takes) })
}

// post takes or refunds over HTTP. With a request id, it tries again if there is no answer, sometimes
// with two nodes at the same time. Without one, the outcome stays unknown.
func (c *Caller) post(withID bool) {
	op := c.newOp(wire.Take)
	if c.rng.IntN(5) == 0 {
		op = c.newOp(wire.Refund)
	}
	if !withID {
		op.RequestID = ""
		c.viaJSON(op, 1)
		return
	}
	op.RequestID = c.newRequestID()
	c.posted = append(c.posted[max(0, len(c.posted)-10):], *op)
	if c.rng.IntN(8) == 0 {
		c.record(op, func() (*oracle.Answer, error) { return c.postToTwoNodes(op) })
	} else {
		c.viaJSON(op, 1+c.rng.IntN(5))
	}
}

// outlivesDenial reports whether a request was decided after the wait of its earlier denial. That is then forgotten.
func outlivesDenial(later, denial *oracle.Answer) bool {
	if denial.Allowed || denial.RetryAfterMS <= 0 {
		return false
	}
	wait := uint64(denial.RetryAfterMS-1) * 1e6 // it was rounded up
	return later.Commit.TimeNS > denial.Commit.TimeNS+wait
}

// postToTwoNodes sends the same request to two nodes at the same time. Both must return the same decision.
func (c *Caller) postToTwoNodes(op *check.Op) (*oracle.Answer, error) {
	var answers [2]*oracle.Answer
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
	case a.Commit.Index == 0: // the policy was off, so the take has skipped the log
		return b, nil
	case b.Commit.Index == 0:
		return a, nil
	case outlivesDenial(a, b):
		return a, nil
	case outlivesDenial(b, a):
		return b, nil
	case *a.Commit != *b.Commit || a.Allowed != b.Allowed || a.Refunded != b.Refunded:
		c.w.Errorf("request %s was sent twice and got different answers: %+v at %+v and %+v at %+v",
			op.RequestID, a, a.Commit, b, b.Commit)
	case !a.Duplicate && !b.Duplicate: // both can be duplicates, because nodes also send requests again
		c.w.Errorf("request %s was sent twice, but neither answer is a duplicate", op.RequestID)
	case a.Duplicate:
		return b, nil
	}
	return a, nil
}

func (c *Caller) anyNode(timeout time.Duration) send.HTTP {
	return c.node(pick(c.rng, c.w.Nodes()), timeout)
}

func (c *Caller) node(addr string, timeout time.Duration) send.HTTP {
	return send.HTTP{Client: c.http, Addr: addr, Timeout: timeout}
}

// PeekEverything records the state of each policy's buckets, as seen by each of these nodes. Call it after the
// last fault, because no peek may fail.
func (c *Caller) PeekEverything(nodes []string) {
	deadline := time.Now().Add(30 * time.Second)
	for _, addr := range nodes {
		for _, p := range append(c.w.Policies.withTaggedKeys(), api.Policy{Name: anonymous}) {
			for tag := range tags {
				op := &check.Op{Kind: wire.Peek, Policy: p.Name, Key: taggedKey(tag, 0)}
				if err := c.sendUntil(deadline, addr, op); err != nil && op.Code != api.UnknownPolicy {
					c.w.Errorf("there are no faults, but a peek of %s %s fails: %v", p.Name, op.Key, err)
					return
				}
			}
		}
	}
}

// sendUntil sends op to a node, and retries temporary errors until the deadline.
func (c *Caller) sendUntil(deadline time.Time, addr string, op *check.Op) (err error) {
	c.record(op, func() (a *oracle.Answer, _ error) {
		for {
			a, err = c.node(addr, 5*time.Second).Send(op)
			p, isProblem := errors.AsType[*api.Problem](err)
			if err == nil || isProblem && !p.Retryable || time.Now().After(deadline) {
				return a, err
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
	return err
}
