package main

import (
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"
)

// dialAutoPipeline returns a client that gathers concurrent commands in pipelines, and has up to inFlight of those on
// their way. Closing conn also closes it.
func (s *redisStore) dialAutoPipeline(inFlight int) (_ *redis.AutoPipeliner, conn *redis.Client, _ error) {
	conn = redis.NewClient(&redis.Options{
		Addr: s.addr, TLSConfig: s.security.tls, Password: s.security.token, MaxRetries: -1, ReadTimeout: callTimeout,
	})
	options := redis.DefaultBlockingAutoPipelineOptions()
	options.MaxConcurrentBatches = inFlight
	options.Unordered = inFlight > 1
	auto, err := conn.AutoPipelineWithOptions(options)
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return auto, conn, nil
}

// autoPipelined returns takes of one token that go through [redisStore.dialAutoPipeline]. Close conn afterwards.
func (s *redisStore) autoPipelined(inFlight int) (_ single, conn *redis.Client, _ error) {
	auto, conn, err := s.dialAutoPipeline(inFlight)
	if err != nil {
		return nil, nil, err
	}
	if s.replicated {
		conn.AddHook(waitHook{conn})
	}
	return func(ctx context.Context, key string) (bool, error) {
		words := s.appendTake(make([]string, 0, maxTakeWords), mainPolicy, key, "1")
		args := make([]any, len(words))
		for i := range words {
			args[i] = &words[i] // a pointer saves an allocation for each word
		}
		cmd := redis.NewIntSliceCmd(ctx, args...)
		if err := auto.Process(ctx, cmd); err != nil {
			return false, err
		}
		if s.increx {
			return cmd.Val()[1] > 0, nil
		}
		return cmd.Val()[0] == 1, nil
	}, conn, nil
}

// waitHook ends each pipeline of takes with one WAIT 1. Callers can't send that themselves: WAIT only covers the
// writes of its own connection, and AutoPipeline would send it on another one.
type waitHook struct{ conn *redis.Client }

// isTake tells takes from the commands that set up a connection, which hooks also see.
func isTake(cmd redis.Cmder) bool {
	_, ok := cmd.(*redis.IntSliceCmd)
	return ok
}

func (waitHook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook puts a lone take into a pipeline, which AutoPipeline doesn't.
func (h waitHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if !isTake(cmd) {
			return next(ctx, cmd)
		}
		_, err := h.conn.Pipelined(ctx, func(p redis.Pipeliner) error { return p.Process(ctx, cmd) })
		return err
	}
}

func (waitHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if slices.ContainsFunc(cmds, isTake) {
			cmds = append(slices.Clip(cmds), redis.NewIntCmd(ctx, "WAIT", 1, 0))
		}
		return next(ctx, cmds)
	}
}
