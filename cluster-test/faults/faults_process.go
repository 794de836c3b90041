package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

var processFaults = []fault{
	{"kill", "a node is killed and restarted", 50 * time.Millisecond, 5 * time.Second, strikeKill},
	{"pause-short", "a node freezes, but continues before there is an election", 100 * time.Millisecond, 600 * time.Millisecond, strikePause},
	{"pause-long", "a node freezes, and continues after an election", 1500 * time.Millisecond, 7 * time.Second, strikePause},
	{"kill-many", "a majority of the nodes is killed at once and restarted", 50 * time.Millisecond, 2 * time.Second, strikeKillMany},
	{"kill-all", "all nodes are killed at once and restarted", 50 * time.Millisecond, 2 * time.Second, strikeRestartAll},
	{"rolling-restart", "all nodes are restarted cleanly, one after the other", 100 * time.Millisecond, time.Second, strikeRolling},
}

func strikeKill(ctx context.Context, af *activeFault) error {
	n, release, err := af.hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	af.note("%s for %v", n.id, af.Lasts)
	n.kill()
	wait(ctx, af.Lasts)
	return af.restart(ctx, n)
}

func strikePause(ctx context.Context, af *activeFault) error {
	n, release, err := af.hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	af.note("%s for %v", n.id, af.Lasts)
	p := n.process()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	wait(ctx, af.Lasts)
	return p.Signal(syscall.SIGCONT)
}

// holdMany holds this many nodes, or none.
func (af *activeFault) holdMany(ctx context.Context, many int) (held []*node, release func(), err error) {
	release = func() {
		for _, n := range held {
			n.release()
		}
	}
	for range many {
		n, _, err := af.hold(ctx)
		if err != nil {
			release()
			return nil, nil, err
		}
		held = append(held, n)
	}
	return held, release, nil
}

func strikeKillMany(ctx context.Context, af *activeFault) error {
	return killMany(ctx, af, len(af.members())/2+1)
}

func strikeRestartAll(ctx context.Context, af *activeFault) error {
	return killMany(ctx, af, len(af.members()))
}

func killMany(ctx context.Context, af *activeFault, many int) error {
	held, release, err := af.holdMany(ctx, many)
	if err != nil {
		return err
	}
	defer release()
	af.note("%d nodes for %v", many, af.Lasts)
	for _, n := range held { // kill all at once before waiting for any
		n.expectEnd()
		if err := n.process().Signal(syscall.SIGKILL); err != nil {
			return err
		}
	}
	for _, n := range held {
		n.kill()
	}
	wait(ctx, af.Lasts)
	for _, n := range held {
		if err := n.start(); err != nil {
			return err
		}
	}
	for _, n := range held {
		if err := af.restart(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

func strikeRolling(ctx context.Context, af *activeFault) error {
	af.note("%d nodes, %v each", len(af.members()), af.Lasts)
	for _, n := range af.members() {
		select {
		case n.held <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		err := n.terminate()
		if err == nil {
			wait(ctx, af.Lasts)
			err = af.restart(ctx, n)
		}
		n.release()
		if err != nil {
			return fmt.Errorf("%s: %w", n.id, err)
		}
	}
	return nil
}
