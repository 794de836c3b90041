package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// counted is a policy whose buckets don't refill during a run, so they show how often a key was charged.
var counted = api.Policy{
	Name:   "counted",
	Limits: []api.Limit{{Rate: 1, Per: api.Duration(24 * time.Hour), Burst: 1_000_000}},
}

// rlstoreTrio is three nodes with default settings.
type rlstoreTrio struct {
	cluster process.Cluster
	admin   *client.Client // for everything but the takes that we measure

	adminOptions []client.Option
}

func newRlstoreTrio(program, root string) trio {
	return &rlstoreTrio{cluster: process.NewCluster(program, root, 3)}
}

func (s *rlstoreTrio) nodes() process.Cluster { return s.cluster }

func (s *rlstoreTrio) start(ctx context.Context) (err error) {
	if err := s.cluster.Start(ctx); err != nil {
		return err
	}
	options := append([]client.Option{client.WithTimeout(time.Minute)}, s.adminOptions...)
	if s.admin, err = client.New(s.cluster.URLs(), options...); err != nil {
		return err
	}
	if _, err := s.admin.PutPolicy(ctx, counted); err != nil {
		return err
	}
	return s.waitForRest(ctx)
}

// waitForRest waits until the cluster has stopped moving its leaders.
func (s *rlstoreTrio) waitForRest(ctx context.Context) error {
	const rest = 3 * time.Second // nodes balance the leaders every two seconds, and a transfer takes a moment
	var last []uint64
	var since time.Time
	return eventually(ctx, "the balance of leaders", func() bool {
		c, err := s.admin.Cluster(ctx)
		var terms []uint64
		for _, shard := range c.Shards {
			terms = append(terms, shard.Term)
		}
		if err != nil || !allLed(c) || !slices.Equal(terms, last) {
			last, since = terms, time.Now()
		}
		return time.Since(since) > rest
	})
}

func allLed(c api.Cluster) bool {
	return !slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool { return s.Leader == nil })
}

func (s *rlstoreTrio) close() {
	if s.admin != nil {
		s.admin.Close()
	}
	s.cluster.Kill()
}

func (s *rlstoreTrio) leaders(ctx context.Context) (func(string) int, error) {
	var c api.Cluster
	err := eventually(ctx, "a leader of each shard", func() bool {
		var err error
		c, err = s.admin.Cluster(ctx)
		return err == nil && allLed(c)
	})
	if err != nil {
		return nil, err
	}
	nodeOf := map[uint32]int{}
	for _, shard := range c.Shards {
		nodeOf[shard.ID] = slices.IndexFunc(s.cluster, func(n *process.Node) bool { return n.ID == *shard.Leader })
	}
	shardOf, err := c.SlotMap.Table()
	return func(key string) int { return nodeOf[shardOf[api.Slot(key)]] }, err
}

func (s *rlstoreTrio) shutDown(ctx context.Context, node int) error {
	return terminate(ctx, s.cluster[node])
}

func (s *rlstoreTrio) revive(ctx context.Context, node int) error {
	if err := s.cluster[node].Start(); err != nil {
		return err
	}
	return s.cluster[node].WaitReady(ctx)
}

// post sends JSON to a node, without retries.
func post(ctx context.Context, n *process.Node, path string, in, out any) error {
	return send.HTTP{Client: process.HTTPClient, Addr: n.HTTP, Timeout: callTimeout}.Call(ctx, "POST", path, in, out)
}

func (s *rlstoreTrio) take(ctx context.Context, node int, key string) error {
	var d api.Decision
	if err := post(ctx, s.cluster[node], "/v1/take", api.TakeRequest{Policy: counted.Name, Key: key}, &d); err != nil {
		return err
	}
	if !d.Allowed || d.Source != "store" {
		return fmt.Errorf("the store has not charged the take: allowed is %t, and the source is %q", d.Allowed, d.Source)
	}
	return nil
}

func (s *rlstoreTrio) count(ctx context.Context, _ int, key string) (int64, error) {
	state, err := s.admin.Peek(ctx, counted.Name, key)
	if err == nil && state.Source != "store" {
		err = fmt.Errorf("the source of a peek is %q", state.Source)
	}
	return state.Limit - state.Remaining, err
}

func (s *rlstoreTrio) fill(ctx context.Context, keys int) error {
	g, filling := errgroup.WithContext(ctx)
	g.SetLimit(hotCallers)
	for from := 0; from < keys && filling.Err() == nil; from += batch {
		g.Go(func() error {
			return s.takeBatch(filling, min(batch, keys-from), func(i int) string { return loadgen.Key(from + i) })
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return s.waitForRest(ctx)
}

func (s *rlstoreTrio) takeBatch(ctx context.Context, size int, key func(i int) string) error {
	requests := make([]client.Request, size)
	for i := range requests {
		requests[i] = client.Request{Policy: counted.Name, Key: key(i), Cost: 1}
	}
	results, err := s.admin.TakeBatch(ctx, requests)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

func (s *rlstoreTrio) split(ctx context.Context) error {
	c, err := s.admin.Cluster(ctx)
	if err != nil {
		return err
	}
	oneMore := len(c.Shards) // because those include the catalog
	for {
		r, err := s.admin.Split(ctx, api.SplitRequest{To: oneMore})
		if err != nil || r.PendingSplits == 0 {
			return err
		}
	}
}

// edit doubles the rate, and waits until the leaders have proposed an operation for each key.
func (s *rlstoreTrio) edit(ctx context.Context, keys int) error {
	before, err := s.operations()
	if err != nil {
		return err
	}
	edited := counted
	edited.Limits = slices.Clone(counted.Limits)
	edited.Limits[0].Rate *= 2
	if _, err := s.admin.PutPolicy(ctx, edited); err != nil {
		return err
	}
	for backoff.Sleep(ctx, 500*time.Millisecond) == nil { // rarely, because scrapes cost the nodes time
		if now, err := s.operations(); err != nil || now-before >= float64(keys) {
			return err
		}
	}
	return ctx.Err()
}

var operationSums = regexp.MustCompile(`(?m)^rlstore_entry_operations_sum\S* (\S+)$`)

// operations returns how many operations the nodes have proposed.
func (s *rlstoreTrio) operations() (sum float64, _ error) {
	for _, n := range s.cluster {
		resp, err := process.HTTPClient.Get("http://" + n.HTTP + "/metrics")
		if err != nil {
			return 0, err
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			return 0, err
		}
		for _, match := range operationSums.FindAllSubmatch(text, -1) {
			ofShard, _ := strconv.ParseFloat(string(match[1]), 64)
			sum += ofShard
		}
	}
	return sum, nil
}

// No command starts a snapshot. A node writes one at the latest when a shard's log has grown by snapshotBytes. So one
// more caller sends that much, in small batches that add little to the waits.
const (
	snapshotBytes = 64 << 20
	growthBatch   = 100
)

func (s *rlstoreTrio) prepareSnapshot(ctx context.Context, keys int) error { return s.fill(ctx, keys) }

func (s *rlstoreTrio) snapshot(ctx context.Context) error {
	before := s.snapshotsTaken()
	shards, err := s.growLogs(ctx, snapshotBytes)
	if err != nil {
		return err
	}
	return eventually(ctx, "a snapshot of each shard", func() bool {
		return slices.EqualFunc(before, s.snapshotsTaken(), func(old, now int) bool { return now >= old+shards })
	})
}

// snapshotsTaken returns how many snapshots each node has written.
func (s *rlstoreTrio) snapshotsTaken() (counts []int) {
	for _, n := range s.cluster {
		counts = append(counts, strings.Count(n.Log.Since(0), `msg="snapshot taken"`))
	}
	return counts
}

// growLogs takes from one long key in each shard, until the shard's log has grown by the given size in bytes.
func (s *rlstoreTrio) growLogs(ctx context.Context, size int) (shards int, _ error) {
	c, err := s.admin.Cluster(ctx)
	if err != nil {
		return 0, err
	}
	shardOf, err := c.SlotMap.Table()
	if err != nil {
		return 0, err
	}
	for _, shard := range c.Shards[1:] {
		var key string
		for i := 0; key == "" || shardOf[api.Slot(key)] != shard.ID; i++ {
			key = fmt.Sprintf("%0*d", api.MaxKey, i)
		}
		for sent := 0; sent < size; sent += growthBatch * len(key) {
			if err := s.takeBatch(ctx, growthBatch, func(int) string { return key }); err != nil {
				return 0, err
			}
		}
	}
	return len(c.Shards) - 1, nil
}
