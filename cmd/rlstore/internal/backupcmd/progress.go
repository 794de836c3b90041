package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// progressEvery is long enough for a small restore to print nothing.
const progressEvery = 3 * time.Second

// showProgress keeps printing the time so far and a line, until stop is called.
func showProgress(ctx context.Context, w io.Writer, line func(context.Context) string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for began := time.Now(); backoff.Sleep(ctx, progressEvery) == nil; {
			if text := line(ctx); ctx.Err() == nil {
				fmt.Fprintf(w, "%s: %s\n", time.Since(began).Round(time.Second), text)
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func restoreWithProgress(ctx context.Context, w io.Writer, c *client.Client, r client.Restore) (api.Snapshot, error) {
	defer showProgress(ctx, w, func(ctx context.Context) string {
		cluster, _ := c.Cluster(ctx) // only the restore's own answer says whether it has failed
		return "restoring: " + cmp.Or(cluster.RestoreProgress, "waiting for the cluster")
	})()
	return c.Restore(ctx, r)
}
