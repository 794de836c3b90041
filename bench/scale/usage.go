package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

// usageRounds is how often measureUsage alternates between takes alone and takes during listings.
const usageRounds = 3

// measureUsage lists all keys on one node without a pause, while the cluster gets 2,000 single takes per second.
func measureUsage(ctx context.Context, c *client.Client, n *process.Node) error {
	for range usageRounds {
		for _, media := range []string{"", api.MediaCSV, api.MediaJSON} {
			if err := measureListings(ctx, c, n, media); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureListings prints the takes' latency during listings in one media type, or without any if that is "".
func measureListings(ctx context.Context, c *client.Client, n *process.Node, media string) error {
	var takes *loadgen.Result
	loaded, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() (err error) {
		defer stop()
		takes, err = loadgen.Run(ctx, c, loadgen.Config{
			Policy: policy.Name, Keys: *buckets, Distribution: loadgen.Uniform,
			Concurrency: 64, Batch: 1, Cost: 1, Rate: 2000, Duration: 5 * time.Second,
		}, nil)
		return err
	})
	before, most, slowest := heapMiB(n), 0, time.Duration(0)
	g.Go(func() error {
		for ; loaded.Err() == nil; time.Sleep(50 * time.Millisecond) {
			most = max(most, heapMiB(n))
		}
		return nil
	})
	g.Go(func() error {
		for media != "" && loaded.Err() == nil {
			start := time.Now()
			if err := list(ctx, n, media); err != nil {
				return err
			}
			slowest = max(slowest, time.Since(start))
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	fmt.Printf("  %-16s slowest listing %v, heap +%d MiB; takes: p50 %g ms, p99 %g ms\n", cmp.Or(media, "no listing"),
		slowest.Round(10*time.Millisecond), most-before, takes.Latency.P50, takes.Latency.P99)
	return takes.LastError
}

// list reads the usage of all keys, and checks that none is missing.
func list(ctx context.Context, n *process.Node, media string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/v1/usage?policy="+policy.Name, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", media)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if media == api.MediaJSON {
		body, err := io.ReadAll(resp.Body)
		if err == nil && !bytes.Contains(body, fmt.Appendf(nil, `"total":%d}`, *buckets)) {
			err = fmt.Errorf("the listing is incomplete: %.200s", body)
		}
		return err
	}
	var lines lineCounter
	if _, err = io.Copy(&lines, resp.Body); err == nil && int(lines) != *buckets+1 {
		err = fmt.Errorf("the listing has %d lines", lines)
	}
	return err
}

type lineCounter int

func (n *lineCounter) Write(p []byte) (int, error) {
	*n += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// heapMiB returns a node's resident memory without mapped files, or 0 if it has ended.
func heapMiB(n *process.Node) int {
	mib, _ := memoryOf(n.Proc)
	return mib["RssAnon:"]
}
