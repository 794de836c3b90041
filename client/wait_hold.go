package client

import (
	"cmp"
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// awaitHold asks for a reservation or a permit until it is granted, or its MaxWait is over. ask returns the decision.
func (c *Client) awaitHold(ctx context.Context, item batcher.Item,
	ask func(batcher.Item) (Decision, error)) (Decision, error) {
	maxWaitMS := item.MaxWaitMS
	item.MaxWaitMS = 0
	switch err := checkItem(&item); {
	case err != nil:
		return Decision{}, err
	case maxWaitMS == 0:
		return ask(item)
	case maxWaitMS > api.MaxWait:
		return Decision{}, invalidRequest("MaxWait must be 0 to 24h")
	case item.RequestID != "":
		return Decision{}, invalidRequest("a reservation or a permit can't have both MaxWait and RequestID, " +
			"because the id would repeat its first denial")
	}
	call, err := c.joinLine(&item, maxWaitMS)
	if err != nil {
		return Decision{}, err
	}
	defer call.Leave()
	for {
		left, err := call.AwaitAsk(ctx)
		if err != nil {
			return Decision{}, cmp.Or(c.checkOpen(ctx), errClientClosed)
		}
		if denial, _ := call.Expired(); left == 0 && denial != nil && item.Kind == wire.Acquire {
			return *denial, nil // all permits are alike, but a smaller reservation may still pass
		}
		item.Hold = new(*item.Hold)
		item.Hold.ID = wire.RandomHoldID(item.Key)
		d, err := ask(item)
		isHopeless := item.Kind == wire.Reserve && d.isHopeless(left)
		switch {
		case left > 0 && isPassingOutage(ctx, err) && call.SitOutOutage():
		case left > 0 && err == nil && !d.Allowed && !isHopeless:
			call.Poll(d, d.RetryAfter, d.refillAfter() > left)
		case err == nil && d.Allowed:
			call.Allowed(d, d.answerForLine())
			return d, nil
		default:
			return d, err
		}
	}
}
