package main

import (
	"context"
	"time"
)

// clockStep is the unit of all jumps. Nodes don't ignore steps forward of less than a second, because they
// look like a slow machine.
const clockStep = 2500 * time.Millisecond

var clockFaults = []fault{
	{"clock-jump", "a node's clock jumps forward or back by seconds or hours", 0, time.Second, strikeClock},
	{"clock-flicker", "a node's clock jumps back and forth by seconds, many times", time.Second, 4 * time.Second, strikeFlicker},
}

func (af *activeFault) someNode() *node {
	m := af.members()
	return m[af.rng.IntN(len(m))]
}

func strikeClock(_ context.Context, af *activeFault) error {
	n := af.someNode()
	most := int64(4) // 10 s
	if af.rng.IntN(2) == 0 {
		most = 4320 // 3 h
	}
	off := time.Duration(af.rng.Int64N(2*most+1)-most) * clockStep
	af.note("%s is off by %v", n.id, off)
	return n.setClock(off)
}

func strikeFlicker(ctx context.Context, af *activeFault) error {
	n := af.someNode()
	af.note("%s for %v", n.id, af.Lasts)
	for end := time.Now().Add(af.Lasts); time.Now().Before(end) && ctx.Err() == nil; {
		if err := n.setClock(time.Duration(af.rng.Int64N(5)-2) * clockStep); err != nil {
			return err
		}
		wait(ctx, upTo(af.rng, 50*time.Millisecond))
	}
	return nil
}
