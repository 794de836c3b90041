package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

var (
	spreadKeys = flag.Int("keys", 240_000, "nodes: `number` of keys")
	window     = flag.Duration("window", 10*time.Second, "nodes: `duration` of each measurement")
)

const (
	spreadShards = 12
	entryTakes   = 2000 // each batch has keys of one shard, so entries have this size with any number of nodes
	moveTimeout  = 2 * time.Minute
)

// growth measures one cluster with a replication factor of 3 while it has 3, 6 and 9 nodes.
type growth struct {
	nodes  process.Cluster
	client *client.Client
	takes  map[uint32][]client.Request // one for each key, by shard

	firstCost float64 // with three nodes
}

func (g *growth) measure(ctx context.Context, nodes process.Cluster, c *client.Client) error {
	g.nodes, g.client = nodes, c
	defer func() { g.nodes.Kill() }()
	if err := g.prepare(ctx); err != nil {
		return err
	}
	for _, size := range []int{3, 6, 9} {
		fmt.Printf("%d nodes, %d shards, replication factor 3\n", size, spreadShards)
		err := g.growTo(ctx, size)
		if err == nil {
			err = cmp.Or(g.measureCost(ctx), g.printShares(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *growth) prepare(ctx context.Context) error {
	shardOf, err := api.EvenSlotMap(spreadShards).Table()
	if err != nil {
		return err
	}
	g.takes = map[uint32][]client.Request{}
	for i := range *spreadKeys {
		key := loadgen.Key(i)
		shard := shardOf[api.Slot(key)]
		g.takes[shard] = append(g.takes[shard], client.Request{Policy: policy.Name, Key: key})
	}
	if _, err := g.client.SetSettings(ctx, api.Settings{ReplicationFactor: "3"}); err != nil {
		return err
	}
	return fill(ctx, g.client, policy, *spreadKeys)
}

// growTo adds nodes, and waits until replicas and leaders have spread.
func (g *growth) growTo(ctx context.Context, size int) error {
	first, old, start := g.nodes[0], len(g.nodes), time.Now()
	for len(g.nodes) < size {
		n := process.NewNode(*bin, filepath.Dir(first.Dir), fmt.Sprint("n", len(g.nodes)+1), "--join="+first.Raft)
		g.nodes = append(g.nodes, n)
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range g.nodes[old:] {
		err := n.Proc.WaitFor(ctx, moveTimeout, func(ctx context.Context) error {
			_, err := g.client.AddMember(ctx, api.MemberRequest{ID: n.ID})
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := first.Proc.WaitFor(ctx, moveTimeout, g.checkAtRest); err != nil {
		return err
	}
	fmt.Printf("  at rest after %.1f s\n", time.Since(start).Seconds())
	_, _, err := g.load(ctx, *window/10) // the client finds the new leaders
	return err
}

func (g *growth) checkAtRest(ctx context.Context) error {
	s, err := g.client.Cluster(ctx)
	if err != nil || s.Moving {
		return cmp.Or(err, errors.New("replicas are still moving"))
	}
	led := map[string]int{}
	for _, shard := range s.Shards[1:] {
		if shard.Leader != nil {
			led[*shard.Leader]++
		}
	}
	least, most := spreadShards/len(g.nodes), (spreadShards+len(g.nodes)-1)/len(g.nodes)
	if slices.ContainsFunc(g.nodes, func(n *process.Node) bool { return led[n.ID] < least || led[n.ID] > most }) {
		return fmt.Errorf("the leaders have not spread evenly: %v", led)
	}
	return nil
}

// load sends each shard one batch after another. All shards get the same number, as with evenly spread traffic.
func (g *growth) load(ctx context.Context, d time.Duration) (takes, perSecond float64, _ error) {
	start := time.Now()
	for time.Since(start) < d {
		var callers errgroup.Group
		for _, all := range g.takes {
			callers.Go(func() error {
				for batch := range slices.Chunk(all, entryTakes) {
					if err := takeAll(ctx, g.client, batch); err != nil {
						return err
					}
				}
				return nil
			})
		}
		if err := callers.Wait(); err != nil {
			return 0, 0, err
		}
		takes += float64(*spreadKeys)
	}
	return takes, takes / time.Since(start).Seconds(), nil
}

func (g *growth) cpuTimes() (times []time.Duration, _ error) {
	for _, n := range g.nodes {
		t, err := n.Proc.CPUTime()
		if err != nil {
			return nil, err
		}
		times = append(times, t)
	}
	return times, nil
}

// measureCost divides each node's CPU time by the takes of the whole cluster.
func (g *growth) measureCost(ctx context.Context) error {
	before, errBefore := g.cpuTimes()
	takes, rate, err := g.load(ctx, *window)
	after, errAfter := g.cpuTimes()
	if err := cmp.Or(errBefore, err, errAfter); err != nil {
		return err
	}
	var mean, most float64 // nanoseconds
	for i := range after {
		cost := float64(after[i]-before[i]) / takes
		mean, most = mean+cost/float64(len(after)), max(most, cost)
	}
	g.firstCost = cmp.Or(g.firstCost, mean)
	fmt.Printf("  a node's processor time per take: %.0f ns, %.2f of that with 3 nodes (the busiest: %.2f), at %.0f takes/s\n",
		mean, mean/g.firstCost, most/g.firstCost, rate)
	return nil
}

// printShares counts the buckets that each node really has.
func (g *growth) printShares(ctx context.Context) error {
	var shares []string
	for _, n := range g.nodes {
		held, err := bucketsOf(ctx, n)
		if err != nil {
			return err
		}
		shares = append(shares, fmt.Sprintf("%.2f", held/float64(*spreadKeys)))
	}
	fmt.Println("  each node's share of the keys:", strings.Join(shares, " "))
	return nil
}

func bucketsOf(ctx context.Context, n *process.Node) (held float64, _ error) {
	page, err := n.Get(ctx, "/metrics")
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "rlstore_shard_buckets{") {
			count, _ := strconv.ParseFloat(strings.Fields(line)[1], 64)
			held += count
		}
	}
	return held, err
}
