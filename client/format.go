package client

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// fitToFormat removes what the cluster's nodes may not understand, because an older node would reject the whole batch.
// Items that need a newer format get their error, and leave the call.
func (call *clusterCall) fitToFormat(ctx context.Context) {
	c := call.client
	for i := range call.Items {
		call.Items[i].WantsUsed = call.Items[i].Kind == wire.Peek
	}
	active := c.dir.Format()
	if active >= batcher.NewestFormat {
		return
	}
	isTooNew := func(item batcher.Item) bool { return item.Downgrade(active) != nil }
	anyTooNew := slices.ContainsFunc(call.Items, isTooNew)
	if anyTooNew {
		ctx, cancel := c.withTimeoutSince(ctx, call.start, false)
		defer cancel()
		_ = c.dir.Refresh(ctx) // the upgrade may just have been finalized
		active = c.dir.Format()
	}
	for i := range call.Items {
		if p := call.Items[i].Downgrade(active); p != nil {
			call.results[call.Items[i].Index].Err = errorFromProblem(p)
		}
	}
	if anyTooNew {
		call.Items = slices.DeleteFunc(slices.Clone(call.Items), isTooNew) // decide still needs the original
	}
}
