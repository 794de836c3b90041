package main

import (
	"context"

	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// batches measures batches with Redis in memory and with three nodes. They follow each other closely, because a
// machine's speed drifts.
func (r *run) batches(ctx context.Context) error {
	for _, peer := range []struct {
		name  string
		start func(context.Context) (*redisStore, error)
	}{
		{"redis", func(ctx context.Context) (*redisStore, error) { return r.startRedis(ctx) }},
		{"increx", r.startINCREX},
	} {
		s, err := peer.start(ctx)
		if err != nil {
			return err
		}
		err = r.drive(ctx, peer.name+" pipelined", s, r.load(redisCallers, batch))
		s.Close()
		r.stop()
		if err != nil {
			return err
		}
	}
	return r.ourBatches(ctx)
}

func (r *run) ourBatches(ctx context.Context) error {
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.putPolicy(ctx, urls, mainPolicy, "strict", perSecond); err != nil {
		return err
	}
	if err := r.bench(ctx, urls, "rlstore batches", r.load(batchCallers, batch)); err != nil {
		return err
	}
	hot := r.load(hotCallers, batch)
	hot.Policy, hot.Distribution = defaultPolicy, loadgen.One
	if err := r.bench(ctx, urls, "rlstore hot", hot); err != nil {
		return err
	}
	half := r.load(callers, batch)
	half.Rate = int64(r.figures.last("rlstore batches") / 2)
	return r.bench(ctx, urls, "rlstore half", half)
}
