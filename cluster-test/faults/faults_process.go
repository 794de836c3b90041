package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

var processFaults = []fault{
	{"kill", "a node is killed and restarted", 50 * time.Millisecond, 5 * time.Second, onNode(strikeKill)},
	{"pause-short", "a node freezes, but continues before there is an election",
		100 * time.Millisecond, 600 * time.Millisecond, onNode(strikePause)},
	{"pause-long", "a node freezes, and continues after an election", 1500 * time.Millisecond, 7 * time.Second, onNode(strikePause)},
	{"kill-many", "a majority of the nodes is killed at once and restarted", 50 * time.Millisecond, 2 * time.Second, strikeKillMany},
	{"kill-all", "all nodes are killed at once and restarted", 50 * time.Millisecond, 2 * time.Second, strikeKillAll},
	{"rolling-restart", "all nodes are restarted cleanly, one after the other", 100 * time.Millisecond, time.Second, strikeRolling},
}

func strikeKill(ctx context.Context, af *activeFault, n *node) error {
	n.kill()
	wait(ctx, af.Lasts)
	return af.restart(ctx, n)
}

func strikePause(ctx context.Context, af *activeFault, n *node) error {
	p := n.process()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	wait(ctx, af.Lasts)
	return p.Signal(syscall.SIGCONT)
}

func strikeKillMany(ctx context.Context, af *activeFault) error {
	return killMany(ctx, af, len(af.members())/2+1)
}

func strikeKillAll(ctx context.Context, af *activeFault) error {
	return killMany(ctx, af, len(af.members()))
}

func killMany(ctx context.Context, af *activeFault, many int) error {
	var held []*node
	for range many {
		n, err := af.hold(ctx)
		if err != nil {
			return err
		}
		defer n.release()
		held = append(held, n)
	}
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
