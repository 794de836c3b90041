package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// editors is how many changes of overrides may be under way at once.
const editors = 16

// override returns an override for the i-th key, with one of five sets of limits.
func override(i, plan int) api.Override {
	limit := policy.Limits[0]
	limit.Burst *= int64(2 + plan%5)
	return api.Override{Key: loadgen.Key(i), Limits: []api.Limit{limit}}
}

func loadOverrides(ctx context.Context, c *client.Client) error {
	const perEdit = 1000
	for from := 0; from < *overrides; from += perEdit {
		var edit api.OverrideEdit
		for i := from; i < min(from+perEdit, *overrides); i++ {
			edit.Put = append(edit.Put, override(i, i))
		}
		if _, err := c.EditOverrides(ctx, policy.Name, edit); err != nil {
			return err
		}
	}
	return nil
}

// measureTakes makes single takes of random keys.
func measureTakes(ctx context.Context, c *client.Client) error {
	r, err := loadgen.Run(ctx, c, loadgen.Config{
		Policy: policy.Name, Keys: *buckets, Distribution: loadgen.Uniform,
		Concurrency: callers, Batch: 1, Cost: 1, Duration: *duration,
	}, nil)
	if err != nil {
		return err
	}
	fmt.Printf("  %.0f takes/s: p50 %g ms, p99 %g ms, max %g ms\n",
		r.TakesPerSecond, r.Latency.P50, r.Latency.P99, r.Latency.Max)
	return r.LastError
}

// measureChanges is like measureTakes, but changes random overrides at the same time, one in each request.
func measureChanges(ctx context.Context, c *client.Client) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return measureTakes(ctx, c) })
	pace, start := rate.NewLimiter(rate.Limit(*changes), editors), time.Now()
	var mu sync.Mutex // guards took
	var took []time.Duration
	for range editors {
		g.Go(func() error {
			for pace.Wait(ctx) == nil && time.Since(start) < *duration {
				o, began := override(rand.N(*overrides), rand.N(5)), time.Now()
				o.Reason = began.String() // so that it never leaves the override as it is
				if _, err := c.PutOverride(ctx, policy.Name, o); err != nil {
					return err
				}
				mu.Lock()
				took = append(took, time.Since(began).Round(10*time.Microsecond))
				mu.Unlock()
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil || len(took) == 0 {
		return err
	}
	slices.Sort(took)
	fmt.Printf("  %.0f changes/s of %d wanted: p50 %v, p99 %v, max %v\n", float64(len(took))/duration.Seconds(),
		*changes, took[len(took)/2], took[len(took)*99/100], took[len(took)-1])
	return nil
}

// listOverrides reads all pages, and fails if an override is missing.
func listOverrides(ctx context.Context, c *client.Client) error {
	list, err := c.Overrides(ctx, policy.Name)
	if err == nil && len(list) != *overrides {
		err = fmt.Errorf("the cluster lists %d overrides, not %d", len(list), *overrides)
	}
	return err
}

func backUpAndRestore(ctx context.Context, c *client.Client) error {
	var backup bytes.Buffer
	start := time.Now()
	if err := c.SaveSnapshot(ctx, &backup); err != nil {
		return err
	}
	fmt.Printf("  saved %d MiB in %v\n", backup.Len()>>20, time.Since(start).Round(10*time.Millisecond))
	_, err := c.RestoreSnapshot(ctx, bytes.NewReader(backup.Bytes()), int64(backup.Len()), true)
	return err
}
