package client

import (
	"context"
)

// An operation takes this path to its shard:
//
//	Client.send         finds the shard of each item of a call    routes.go, directory.go
//	sender.submit       fails the item if the shard is down       breaker.go
//	sender.push         adds it to a batch                        sender.go, batch.go
//	sender.sendBatch    makes attempts until one gets a reply     retry.go, attempt.go, stream.go
//	sender.handleReply  passes the result to the call             reply.go, call.go

// checkOpen returns an error if it is too late to start a call.
func (c *Client) checkOpen(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return newError(ErrUnavailable, nil, err)
	}
	if c.closed.Load() {
		return errClientClosed
	}
	return nil
}

// sendOne sends one item to the store and waits for the answer.
func (c *Client) sendOne(ctx context.Context, it item, opts []TakeOption) (Decision, extraResults, error) {
	if len(opts) > 0 {
		it = applyOptions(it, opts)
	}
	if err := it.check(); err != nil {
		return Decision{}, extraResults{}, err
	}
	cl := c.newCall(1, c.timeoutFor(ctx))
	defer cl.recycle()
	it.call = cl
	c.send(ctx, it.Kind.String(), append(cl.oneItem[:0], it))
	return cl.results[0].Decision, cl.extra, cl.results[0].Err
}

// send sends the unanswered items of one call to their shards, and waits until each has a result. It returns
// false if it could not start, for example because no node has ever responded. operation is for the tracer.
func (c *Client) send(ctx context.Context, operation string, items []item) (started bool) {
	cl := items[0].call
	if c.tracer != nil {
		var end func(error)
		cl.traceparent, end = c.tracer(ctx, operation, items[0].policy)
		defer func() { end(cl.firstError()) }()
	}
	for i := 0; i < len(items) && cl.timeout == 0; i++ {
		if c.hasFailureRule(&items[i]) {
			cl.timeout = c.timeout
		}
	}
	r, err := c.dir.awaitRoutes(ctx, cl.timeout)
	if err != nil {
		failAll(items, err)
	} else {
		r.split(items, (*sender).submit)
	}
	cl.wait(ctx)
	return err == nil
}
