package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// fault is a kind of fault.
type fault struct {
	kind, about       string
	shortest, longest time.Duration
	// strike causes the fault and ends it after a while, or when ctx ends. All errors except errNotNow
	// are violations.
	strike func(ctx context.Context, af *activeFault) error
}

var kinds = slices.Concat(processFaults, networkFaults, diskFaults, clusterFaults, clockFaults, callerFaults)

// activeFault is a step of the plan while it happens.
type activeFault struct {
	*world
	step
	rng  *rand.Rand
	note func(format string, args ...any) // logs the details, such as the node
}

// errNotNow means that a fault is not possible at the moment, for example because there are too few
// nodes.
var errNotNow = errors.New("skipped")

// nemesis runs the steps of a plan.
type nemesis struct {
	world *world
	done  sync.WaitGroup
}

// run starts the faults at their times. They can overlap.
func (n *nemesis) run(ctx context.Context) {
	start := time.Now()
	for _, s := range n.world.plan.Steps {
		if !wait(ctx, s.At-time.Since(start)) {
			break
		}
		f := kinds[slices.IndexFunc(kinds, func(f fault) bool { return f.kind == s.Kind })]
		n.done.Go(func() { n.strike(ctx, f, s) })
	}
	if wait(ctx, n.world.plan.Length-time.Since(start)) {
		n.world.logf("the faults end")
	}
}

func (n *nemesis) strike(ctx context.Context, f fault, s step) {
	var what string
	af := &activeFault{world: n.world, step: s, rng: rand.New(rand.NewPCG(s.Draw, 0))}
	af.note = func(format string, args ...any) {
		what = fmt.Sprintf(format, args...)
		n.world.logf("%s: %s", f.kind, what)
	}
	err := f.strike(ctx, af)
	switch {
	case errors.Is(err, errNotNow):
		n.world.count(func(r *report) { r.Skipped[f.kind]++ })
		n.world.logf("%s: %v", f.kind, err)
		return
	case err != nil:
		n.world.violation("%s: %s: %v", f.kind, what, err)
	}
	n.world.count(func(r *report) { r.Faults[f.kind]++ })
}

// wait returns false if ctx ends before d has passed.
func wait(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// hold reserves a running node for this fault, often a leader. It waits for a while if other faults hold
// all nodes.
func (af *activeFault) hold(ctx context.Context) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var leader string
	if af.rng.IntN(2) == 0 {
		leader = af.leader(ctx, uint32(af.rng.IntN(af.plan.Shards+1)))
	}
	for {
		list := af.members()
		af.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		if i := slices.IndexFunc(list, func(n *node) bool { return n.id == leader }); i > 0 {
			list[0], list[i] = list[i], list[0]
		}
		for _, n := range list {
			if n.running() && n.tryHold() {
				return n, nil
			}
		}
		if !wait(ctx, pollEvery) {
			return nil, fmt.Errorf("%w: other faults hold all nodes", errNotNow)
		}
	}
}

// onNode returns a strike that holds one node while f runs.
func onNode(f func(context.Context, *activeFault, *node) error) func(context.Context, *activeFault) error {
	return func(ctx context.Context, af *activeFault) error {
		n, err := af.hold(ctx)
		if err != nil {
			return err
		}
		defer n.release()
		af.note("%s for %v", n.id, af.Lasts)
		return f(ctx, af, n)
	}
}

func (n *node) tryHold() bool {
	select {
	case n.held <- struct{}{}:
		return true
	default:
		return false
	}
}

func (n *node) release() { <-n.held }

// restart starts a node and waits for a while until it is ready. Other faults can prevent that.
func (af *activeFault) restart(ctx context.Context, n *node) error {
	if err := n.start(); err != nil {
		return err
	}
	n.waitReady(ctx, 10*time.Second)
	return nil
}
