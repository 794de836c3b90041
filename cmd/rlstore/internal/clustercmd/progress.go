package clustercmd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
)

const (
	progressEvery = 250 * time.Millisecond
	// maxOutage is how long a command keeps waiting for a cluster that is down. It allows for a restart.
	maxOutage = 30 * time.Second
)

// showProgress prints what line says about the cluster whenever that changes, until stop is called.
func showProgress(ctx context.Context, a *cli.App, c *client.Client, line func(*api.Cluster) string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		last := ""
		poll.Every(ctx, progressEvery, func(ctx context.Context) {
			now, err := c.Cluster(ctx)
			if text := line(&now); err == nil && text != "" && text != last {
				fmt.Fprintln(a.Stderr, text)
				last = text
			}
		})
	})
	return func() { cancel(); wg.Wait() }
}

// awaitCluster waits for a change that the cluster has accepted, and will finish by itself.
func awaitCluster(ctx context.Context, c *client.Client, change string, isDone func(*api.Cluster) bool) (api.Cluster, error) {
	for worked := time.Now(); ctx.Err() == nil && time.Since(worked) < maxOutage; time.Sleep(progressEvery) {
		now, err := c.Cluster(ctx)
		if err != nil || len(now.Shards) == 0 {
			continue
		}
		if isDone(&now) {
			return now, nil
		}
		if !health.LostMajority(&now) {
			worked = time.Now()
		}
	}
	return api.Cluster{}, unfinishedError(change)
}

// unfinishedError names a change whose end the command has not seen.
type unfinishedError string

func (e unfinishedError) Error() string {
	return string(e) + " has begun, and continues whenever the cluster is available; see 'rlstore status'"
}
func (e unfinishedError) Unwrap() error { return client.ErrOutcomeUnknown }
