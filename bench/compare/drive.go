package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// load returns the load for all stores.
func (r *run) load(callers, batch int) loadgen.Config {
	return loadgen.Config{
		Policy: mainPolicy, Keys: r.keys, Distribution: loadgen.Uniform, Concurrency: callers, Batch: batch, Cost: 1,
		Warmup: r.duration / 5, Duration: r.duration, Seed: 1,
	}
}

// single is a store without batches.
type single func(ctx context.Context, key string) (allowed bool, err error)

func (s single) Take(ctx context.Context, _, key string, _ int64, _ ...client.TakeOption) (client.Decision, error) {
	allowed, err := s(ctx, key)
	return client.Decision{Allowed: allowed}, err
}

func (single) TakeBatch(context.Context, []client.Request, ...client.BatchOption) ([]client.BatchResult, error) {
	return nil, errors.ErrUnsupported
}

// drive measures a store and keeps the result as name.
func (r *run) drive(ctx context.Context, name string, s loadgen.Store, c loadgen.Config) error {
	result, err := loadgen.Run(ctx, s, c, nil)
	if err != nil {
		return err
	}
	return r.keep(name, result)
}

// keep adds the figures of a result. It returns an error if takes failed or were denied.
func (r *run) keep(name string, result *loadgen.Result) error {
	if result.Errors > 0 || result.Denied > 0 {
		return fmt.Errorf("%s: %d takes failed and %d were denied", name, result.Errors, result.Denied)
	}
	r.figures.add(name, result.TakesPerSecond)
	r.figures.add(name+" p50", result.Latency.P50)
	log.Printf("  %s: %.0f /s, p50 %.3g ms, p99 %.3g ms",
		name, result.TakesPerSecond, result.Latency.P50, result.Latency.P99)
	return nil
}

// shareConn sends takes as Spring does: all callers use one connection, and each command has a write of its own.
func shareConn(c *redisConn) single {
	var writing sync.Mutex
	writer := &redisConn{Conn: c.Conn}
	last := make(chan struct{}) // closed once the latest command has its reply
	close(last)
	return func(_ context.Context, key string) (bool, error) {
		own := make(chan struct{})
		defer close(own)
		writing.Lock()
		previous := last
		last = own
		writer.command("RL.TAKE", mainPolicy, key)
		writer.flush()
		writing.Unlock()
		<-previous
		d, err := c.decision()
		return d.Allowed, err
	}
}
