package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

var splitKeys = flag.Int("split-keys", 1_000_000, "split: `number` of keys in the shard")

// split measures takes while a cluster's only shard is halved.
type split struct {
	name   string
	limits []api.Limit
}

func (s split) measure(ctx context.Context, nodes process.Cluster, c *client.Client) error {
	fmt.Printf("split a shard with %d keys, %s\n", *splitKeys, s.name)
	if err := fill(ctx, c, api.Policy{Name: policy.Name, Limits: s.limits}, *splitKeys); err != nil {
		return err
	}
	rest := func() error { return backoff.Sleep(ctx, 3*time.Second) }
	if err := probe(ctx, nodes, c, "before", rest); err != nil {
		return err
	}
	return probe(ctx, nodes, c, "during", func() error {
		for {
			r, err := c.Split(ctx, api.SplitRequest{To: 2})
			if err != nil {
				return err
			}
			if r.PendingSplits == 0 {
				return rest() // a snapshot and a change of leaders may follow
			}
		}
	})
}

// probeEvery is the time between takes. A take doesn't wait for the previous one, so no pause goes unnoticed.
const probeEvery = 5 * time.Millisecond

// probe takes from random keys while f runs, and prints the longest wait.
func probe(ctx context.Context, nodes process.Cluster, c *client.Client, when string, f func() error) error {
	var viaClient, viaHTTP waits
	var takes sync.WaitGroup
	running, stop := context.WithCancel(ctx)
	takes.Go(func() {
		for pace := time.Tick(probeEvery); running.Err() == nil; <-pace {
			start, key := time.Now(), loadgen.Key(rand.N(*splitKeys))
			takes.Go(func() {
				_, err := c.Take(ctx, policy.Name, key, 1)
				viaClient.add(start, err)
			})
			takes.Go(func() {
				node := send.HTTP{Client: process.HTTPClient, Addr: nodes[rand.N(len(nodes))].HTTP, Timeout: time.Minute}
				viaHTTP.add(start, node.Call(ctx, "POST", "/v1/take", api.TakeRequest{Policy: policy.Name, Key: key}, nil))
			})
		}
	})
	err := f()
	stop()
	takes.Wait()
	fmt.Printf("  %s, Go client: %v\n  %s, HTTP:      %v\n", when, &viaClient, when, &viaHTTP)
	return err
}

type waits struct {
	mu            sync.Mutex
	takes, failed int
	longest       time.Duration
	lastErr       error
}

func (w *waits) add(start time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.takes, w.longest = w.takes+1, max(w.longest, time.Since(start))
	if err != nil {
		w.failed, w.lastErr = w.failed+1, err
	}
}

func (w *waits) String() string {
	text := fmt.Sprintf("longest wait %d ms; %d of %d takes failed", w.longest.Milliseconds(), w.failed, w.takes)
	if w.lastErr != nil {
		text += ": " + w.lastErr.Error()
	}
	return text
}
