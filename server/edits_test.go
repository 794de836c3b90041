package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// Looking at a key would switch it, so the test looks at each key once. Only the leaders can have refilled them.
func TestAnEditReachesIdleKeysOnEveryShard(t *testing.T) {
	t.Parallel()
	const rounds, keysPerRound = 300, 12
	c := servertest.Client(t, servertest.Start(t, 3, config.Config{})[0])
	takeAll := func(from, to int) (allowed int) {
		var takes []client.Request
		for key := from; key < to; key++ {
			takes = append(takes, client.Request{Policy: "p", Key: fmt.Sprint(key), Cost: 1})
		}
		results, err := c.TakeBatch(t.Context(), takes)
		testutil.Must(t, err)
		for _, r := range results {
			testutil.Must(t, r.Err)
			if r.Allowed {
				allowed++
			}
		}
		return allowed
	}
	setPeriod := func(per time.Duration) {
		_, err := c.PutPolicy(t.Context(), api.Policy{Name: "p", Limits: []api.Limit{{Rate: 1, Per: api.Duration(per)}}})
		testutil.Must(t, err)
	}
	setPeriod(24 * time.Hour)
	testutil.Equal(t, "allowed takes", takeAll(0, rounds*keysPerRound), rounds*keysPerRound)
	setPeriod(time.Millisecond)
	for round := 0; takeAll(round*keysPerRound, (round+1)*keysPerRound) < keysPerRound; round++ {
		if round == rounds-1 {
			t.Fatal("idle keys still have their old rate")
		}
		time.Sleep(50 * time.Millisecond) // like testutil.Eventually, but with a known number of rounds
	}
}

// This test changes wire.Algorithms and header.Newest, so it doesn't run in parallel with others.
func TestLimitsThatNeedANewerFormatAreRefused(t *testing.T) {
	traits := &wire.Algorithms[wire.SlidingWindow]
	was, newest := traits.Format, header.Newest
	t.Cleanup(func() { traits.Format, header.Newest = was, newest })
	traits.Format, header.Newest = 3, 2

	ctx := t.Context()
	c := servertest.Client(t, servertest.Start(t, 1, config.Config{AllowInlineLimits: true})[0])
	old := []api.Limit{{Rate: 1, Per: api.Duration(time.Hour)}}
	newer := []api.Limit{{Algorithm: api.AlgorithmSlidingWindow, Rate: 1, Per: api.Duration(time.Hour)}}
	_, err := c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old})
	testutil.Must(t, err)
	wantRefused := func(_ any, err error) {
		t.Helper()
		testutil.ErrorIs(t, "the error", err, client.ErrInvalidPolicy)
		testutil.Contains(t, "the error", fmt.Sprint(err), "finalize-upgrade")
	}
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: newer}))
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old, Pool: newer}))
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old, Anonymous: &api.AnonymousPolicy{Limits: newer}}))
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old, Check: &policy.DefaultCheck}))
	wantRefused(c.PutOverride(ctx, "p", api.Override{Key: "k", Limits: newer}))
	trial := []api.Limit{{Rate: 1, Per: api.Duration(time.Hour), Enforcement: api.EnforcementShadow}}
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old, BlockFor: []api.Duration{api.Duration(time.Hour)}}))
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: trial}))
	wantRefused(c.PutPolicy(ctx, api.Policy{Name: "p", Limits: old, Pool: trial}))
	wantRefused(c.PutOverride(ctx, "p", api.Override{Key: "k", Limits: trial}))
	wantRefused(c.PutOverride(ctx, "p", api.Override{Key: "k", Action: api.ActionDeny}))
	wantRefused(c.Take(ctx, "", "k", 1, client.Inline(newer...), client.RequestID("may be a retry")))
}
