package main

import (
	"context"
	"fmt"
	"time"
)

var networkFaults = []fault{
	{"halves", "two halves of the nodes can't reach each other", time.Second, 8 * time.Second, strikeHalves},
	{"one-way", "messages from some nodes to others are lost, but not the other way", time.Second, 7 * time.Second, strikeOneWay},
	{"bridge", "two groups of nodes can't reach each other, but one node reaches both", time.Second, 7 * time.Second, strikeBridge},
	{"isolate-leader", "a leader can't reach other nodes, but callers can reach it", time.Second, 7 * time.Second, strikeIsolate},
	{"lost-answers", "everything that a node sends is lost, or only what it sends to callers",
		time.Second, 6 * time.Second, strikeLostAnswers},
	{"flapping", "a node's network fails and recovers several times a second", time.Second, 5 * time.Second, strikeFlapping},
	{"slow-link", "a node can send only 24 KiB/s", time.Second, 6 * time.Second, strikeSlow},
}

// sites returns the members' sites in random order.
func (af *activeFault) sites() []int {
	var list []int
	for _, n := range af.members() {
		list = append(list, n.site)
	}
	af.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// sever cuts links until the fault ends.
func (af *activeFault) sever(ctx context.Context, which []link) error {
	mend, err := af.links.sever(which)
	if err != nil {
		return err
	}
	wait(ctx, af.Lasts)
	return mend()
}

func strikeHalves(ctx context.Context, af *activeFault) error {
	s := af.sites()
	half := len(s) / 2
	cut := bothWays(s[:half], s[half:])
	which := "callers reach both"
	if af.rng.IntN(2) == 0 {
		cut = append(cut, bothWays([]int{callers}, s[half:])...)
		which = "callers reach the first"
	}
	af.note("sites %v from %v for %v, %s", s[:half], s[half:], af.Lasts, which)
	return af.sever(ctx, cut)
}

func strikeOneWay(ctx context.Context, af *activeFault) error {
	s := af.sites()
	from := 1 + af.rng.IntN(len(s)-1)
	af.note("from sites %v to %v for %v", s[:from], s[from:], af.Lasts)
	return af.sever(ctx, between(s[:from], s[from:]))
}

func strikeBridge(ctx context.Context, af *activeFault) error {
	s := af.sites()
	if len(s) < 3 {
		return fmt.Errorf("%w: too few nodes", errNotNow)
	}
	half := len(s) / 2
	af.note("sites %v from %v for %v, %d reaches both", s[:half], s[half+1:], af.Lasts, s[half])
	return af.sever(ctx, bothWays(s[:half], s[half+1:]))
}

func strikeIsolate(ctx context.Context, af *activeFault) error {
	shard := uint32(af.rng.IntN(af.plan.Shards + 1))
	leader := af.find(af.leader(ctx, shard))
	if leader == nil {
		return fmt.Errorf("%w: shard %d has no leader", errNotNow, shard)
	}
	af.note("%s, the leader of shard %d, for %v", leader.id, shard, af.Lasts)
	return af.sever(ctx, bothWays([]int{leader.site}, af.sites()))
}

func strikeLostAnswers(ctx context.Context, af *activeFault) error {
	s := af.sites()
	to := []int{callers}
	if af.rng.IntN(2) == 0 {
		to = append(to, s...)
	}
	af.note("from site %d to %v for %v", s[0], to, af.Lasts)
	return af.sever(ctx, between(s[:1], to))
}

func strikeFlapping(ctx context.Context, af *activeFault) error {
	s := af.sites()
	af.note("site %d for %v", s[0], af.Lasts)
	for end := time.Now().Add(af.Lasts); time.Now().Before(end) && ctx.Err() == nil; {
		mend, err := af.links.sever(bothWays(s[:1], append(s[1:], callers)))
		if err != nil {
			return err
		}
		wait(ctx, upTo(af.rng, 300*time.Millisecond))
		if err := mend(); err != nil {
			return err
		}
		wait(ctx, upTo(af.rng, 300*time.Millisecond))
	}
	return nil
}

func strikeSlow(ctx context.Context, af *activeFault) error {
	af.slowMu.Lock() // only one at a time
	defer af.slowMu.Unlock()
	site := af.sites()[0]
	af.note("site %d for %v", site, af.Lasts)
	if err := af.net.setSlow(site, true); err != nil {
		return err
	}
	wait(ctx, af.Lasts)
	return af.net.setSlow(site, false)
}
