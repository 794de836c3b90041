package edge

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/observe/activity"
)

// entryPoint implements httpapi.EntryPoint with the Go client, and httpapi.Host in host.go. All callers have the
// rights of the client's token, except that nobody may edit anything.
type entryPoint struct {
	*policies
	edge     *edge
	home     adapter.Remote
	inFlight *fairshare.Budget
	recorder *activity.Recorder
}

var errEdit = api.NewProblem(api.Forbidden, "an edge can't reset or unblock keys; send that to the cluster")

func (d *entryPoint) Do(ctx context.Context, who adapter.Identity, b *wire.Batch, opts limiter.Options) ([]byte, error) {
	if opts.IsAbandoned {
		d.recorder.Failed(who.Caller(), b, limiter.ErrAbandoned)
		return nil, limiter.ErrAbandoned
	}
	if !b.Has(wire.Peek) && !b.Has(wire.Refund) { // responses to the others have headers
		for _, ref := range b.Policies {
			d.policies.prefetch(ref.Name)
		}
	}
	return d.decide(ctx, who, b)
}

// decide is an [adapter.DoFunc].
func (d *entryPoint) decide(ctx context.Context, who adapter.Identity, b *wire.Batch) (reply []byte, err error) {
	if b.HasAny(func(kind wire.Kind) bool { return !kind.Traits().AtEdge }) {
		err = errEdit
	} else {
		reply, err = d.home.Do(ctx, b)
	}
	if err != nil {
		d.recorder.Failed(who.Caller(), b, err)
		return nil, err
	}
	d.recorder.Answered(who.Caller(), b, reply, time.Time{}) // an edge keeps no latency
	return reply, nil
}

var errNoMemory = api.NewProblem(api.TooManyRequests,
	"your requests have used up your share of this edge's memory; wait for some responses, or use another edge")

func (d *entryPoint) Reserve(caller api.Caller, bytes int) error {
	if !d.inFlight.Acquire(wire.CallerID(caller), bytes) {
		return errNoMemory
	}
	return nil
}

func (d *entryPoint) Release(caller api.Caller, bytes int) {
	d.inFlight.Release(wire.CallerID(caller), bytes)
}
