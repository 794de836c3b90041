package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// maxOutage is how long takes may wait after kill -9 of a leader.
const maxOutage = 3 * time.Second

// recoveryVerb kills leaders and measures how long takes wait. Other programs on the machine make the
// times longer.
func recoveryVerb(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("recovery", flag.ContinueOnError)
	kills := f.Int("kills", 20, "`number` of leaders to kill, one after the other")
	seed := f.Uint64("seed", rand.Uint64()>>1, "`seed` that decides which leaders")
	loopback := f.Bool("loopback", false, "don't use network namespaces")
	if err := f.Parse(args); err != nil {
		return err
	}
	fmt.Printf("seed %d\n", *seed)
	dir, err := os.MkdirTemp("", "rlstore-recovery-")
	if err != nil {
		return err
	}
	p := newPlan(*seed, time.Minute)
	p.Nodes, p.Shards = 3, 3
	w, err := newWorld(ctx, p, options{dir: dir, loopback: *loopback, log: io.Discard})
	if err != nil {
		return err
	}
	outages, err := w.recoveries(ctx, *kills, rand.New(rand.NewPCG(*seed, 1)))
	if err := errors.Join(err, w.end(false), os.RemoveAll(dir)); err != nil {
		return err
	}
	slices.Sort(outages)
	fmt.Printf("killed %d leaders; takes waited %v to %v, median %v\n",
		len(outages), outages[0].Round(time.Millisecond), outages[len(outages)-1].Round(time.Millisecond),
		outages[len(outages)/2].Round(time.Millisecond))
	if worst := outages[len(outages)-1]; worst > maxOutage {
		return fmt.Errorf("takes waited up to %v, want at most %v", worst, maxOutage)
	}
	return nil
}

// recoveries kills leaders, and returns how long takes waited each time.
func (w *world) recoveries(ctx context.Context, kills int, rng *rand.Rand) (outages []time.Duration, err error) {
	if err := w.form(ctx); err != nil {
		return nil, err
	}
	limit := api.Limit{Rate: 1_000_000, Per: api.Duration(time.Second), Burst: 1_000_000}
	doc := api.Policy{Name: "probe", Limits: []api.Limit{limit}}
	if err := w.members()[0].api.Call(ctx, "PUT", "/v1/policies/probe", doc, nil); err != nil {
		return nil, err
	}
	table, err := api.EvenSlotMap(uint32(w.plan.Shards)).Table()
	if err != nil {
		return nil, err
	}
	for i := range kills {
		shard := 1 + uint32(rng.IntN(w.plan.Shards))
		key := ""
		for k := 0; key == "" || table[api.Slot(key)] != shard; k++ {
			key = fmt.Sprintf("probe-%d", k)
		}
		victim := w.find(w.leader(ctx, shard))
		if victim == nil {
			return nil, fmt.Errorf("shard %d has no leader", shard)
		}
		d, err := w.outage(ctx, victim, key)
		if err != nil {
			return nil, fmt.Errorf("after killing %s, the leader of shard %d: %w", victim.id, shard, err)
		}
		fmt.Printf("%2d: killed %s, the leader of shard %d; takes waited %v\n", i+1, victim.id, shard, d.Round(time.Millisecond))
		outages = append(outages, d)
		if err := victim.start(); err != nil {
			return nil, err
		}
		if err := w.allReady(ctx); err != nil {
			return nil, err
		}
		wait(ctx, 3*time.Second) // until the leaders are balanced
	}
	return outages, nil
}

// outage kills a node while the other nodes get a take every 10 ms, and returns the longest time
// between two allowed takes.
func (w *world) outage(ctx context.Context, victim *node, key string) (time.Duration, error) {
	var others []*node
	for _, n := range w.members() {
		if n != victim {
			others = append(others, n)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	var (
		mu      sync.Mutex
		granted []time.Time
		takes   sync.WaitGroup
	)
	begun := time.Now()
	var killed time.Time
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return 0, errors.New("no take was allowed for 20 s")
		case now := <-tick.C:
			if killed.IsZero() && now.Sub(begun) > 500*time.Millisecond {
				killed = now
				victim.kill()
			}
		}
		n := others[i%len(others)]
		takes.Go(func() {
			node := send.HTTP{Client: w.operator, Addr: n.http(), Timeout: time.Second}
			if node.Call(ctx, "POST", "/v1/take", api.TakeRequest{Policy: "probe", Key: key}, nil) == nil {
				mu.Lock()
				defer mu.Unlock()
				granted = append(granted, time.Now())
			}
		})
		mu.Lock()
		back := slices.IndexFunc(granted, func(t time.Time) bool { return t.After(killed.Add(50 * time.Millisecond)) })
		enough := !killed.IsZero() && back >= 0 && time.Since(granted[back]) > time.Second
		mu.Unlock()
		if enough {
			break
		}
	}
	cancel()
	takes.Wait()
	slices.SortFunc(granted, time.Time.Compare)
	var longest time.Duration
	for i := 1; i < len(granted); i++ {
		longest = max(longest, granted[i].Sub(granted[i-1]))
	}
	return longest, nil
}
