package rltest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestACallerWhoLeavesKeepsNothing(t *testing.T) {
	const policies = `
{name: plain, limits: [{rate: 9, per: 24h}]}
---
{name: billed, limits: [{algorithm: fixed_window, rate: 9, per: month, keep: 1}]}
---
{name: jobs, limits: [{algorithm: concurrency, max: 2}, {algorithm: fixed_window, rate: 9, per: month, keep: 1}]}`
	type call func(context.Context, *client.Client, string, ...client.TakeOption) error
	take := func(ctx context.Context, c *client.Client, policy string, opts ...client.TakeOption) error {
		_, err := c.Take(ctx, policy, "k", 1, opts...)
		return err
	}
	reserve := func(ctx context.Context, c *client.Client, policy string, opts ...client.TakeOption) error {
		_, err := c.Reserve(ctx, policy, "k", 5, opts...)
		return err
	}
	acquire := func(ctx context.Context, c *client.Client, policy string, opts ...client.TakeOption) error {
		_, err := c.Acquire(ctx, policy, "k", opts...)
		return err
	}
	wait, id := []client.TakeOption{client.MaxWait(time.Minute)}, []client.TakeOption{client.RequestID("id")}
	for name, tc := range map[string]struct {
		call        call
		policy      string
		options     []client.TakeOption
		hasDeadline bool
		left        string
	}{
		"a take with a receipt":           {take, "billed", nil, false, "[9]"},
		"a take without one counts":       {take, "plain", nil, false, "[8]"},
		"a take with an id can be asked":  {take, "billed", id, false, "[8]"},
		"a late take may have gone ahead": {take, "billed", nil, true, "[8]"},
		"a reservation":                   {reserve, "plain", nil, false, "[9]"},
		"a reservation with a deadline":   {reserve, "jobs", nil, true, "[2 9]"},
		"a permit":                        {acquire, "jobs", nil, false, "[2 9]"},
		"a permit that waits":             {acquire, "jobs", wait, false, "[2 9]"},
		"the same with a deadline":        {acquire, "jobs", wait, true, "[2 9]"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := rltest.New(t, policies)
				c := s.Client()
				_, err := c.Peek(t.Context(), tc.policy, "k") // finds the cluster
				testutil.Must(t, err)
				s.SetOutage(rltest.NoAnswer)
				time.AfterFunc(time.Second, func() { s.SetOutage(rltest.Healthy) })

				start := time.Now()
				ctx, leave := context.WithTimeout(t.Context(), 2*time.Millisecond)
				defer leave()
				if !tc.hasDeadline {
					time.AfterFunc(time.Millisecond, leave)
				}
				err = tc.call(ctx, c, tc.policy, tc.options...)
				testutil.Equal(t, "the outcome is unknown", errors.Is(err, client.ErrOutcomeUnknown), true)
				testutil.ErrorIs(t, "the cause", err, ctx.Err())
				testutil.Between(t, "the time of the call", time.Since(start), 0, 2*time.Millisecond)

				testutil.Must(t, c.Close())
				s.SetOutage(rltest.Healthy)
				state, err := s.Client().Peek(t.Context(), tc.policy, "k")
				testutil.Must(t, err)
				var left []int64
				for _, l := range state.Limits {
					left = append(left, l.Remaining)
				}
				testutil.Equal(t, "what is left", fmt.Sprint(left), tc.left)
			})
		})
	}
}
