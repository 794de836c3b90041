package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

var clusterFaults = []fault{
	{"add-node", "a node joins", 0, time.Second, strikeAdd},
	{"remove-node", "a node is removed, and a new one joins", 0, time.Second, strikeRemove},
	{"transfers", "leaders move several times a second", time.Second, 5 * time.Second, strikeTransfers},
}

func strikeAdd(ctx context.Context, af *activeFault) error {
	site := af.spareSite()
	if site == 0 {
		return fmt.Errorf("%w: no site is free", errNotNow)
	}
	n, err := af.add(site)
	if err != nil {
		return err
	}
	af.note("%s", n.id)
	return af.awaitVoter(ctx, n)
}

func strikeRemove(ctx context.Context, af *activeFault) error {
	repaired, err := af.lockDamage() // a missing member is like a lost disk
	if err != nil {
		return err
	}
	defer repaired()
	n, err := af.hold(ctx)
	if err != nil {
		return err
	}
	defer n.release()
	af.note("%s", n.id)
	if af.rng.IntN(2) == 0 { // otherwise, it is removed while it runs
		n.kill()
	}
	n.expectEnd()
	return af.replace(ctx, n)
}

func strikeTransfers(ctx context.Context, af *activeFault) error {
	af.note("for %v", af.Lasts)
	for end := time.Now().Add(af.Lasts); time.Now().Before(end) && ctx.Err() == nil; {
		m := af.members()
		at, to := m[af.rng.IntN(len(m))], m[af.rng.IntN(len(m))]
		path := fmt.Sprintf("/v1/cluster/shards/%d/transfer", af.rng.IntN(af.plan.Shards+1))
		// It can fail because of other faults.
		_ = at.api.Call(ctx, "POST", path, map[string]string{"to": to.id}, nil)
		wait(ctx, upTo(af.rng, 250*time.Millisecond))
	}
	return nil
}

// lockDamage allows a fault to damage the files of a node. Only one node at a time can be damaged, so
// that a majority is always intact. Call repaired when the node is intact or replaced.
func (af *activeFault) lockDamage() (repaired func(), err error) {
	select {
	case af.damage <- struct{}{}:
		return func() { <-af.damage }, nil
	default:
		return nil, fmt.Errorf("%w: another node's files are damaged", errNotNow)
	}
}

// replace does what an operator does if a node has lost its data: it removes the node and starts a new
// one with an empty disk. The caller holds n.
func (w *world) replace(ctx context.Context, n *node) error {
	if err := w.remove(ctx, n); err != nil {
		return err
	}
	if err := n.retire(); err != nil {
		return err
	}
	next, err := w.add(n.site)
	if err != nil {
		return err
	}
	w.logf("%s replaces %s", next.id, n.id)
	return w.awaitVoter(ctx, next)
}

// afterFaults returns a context that ends readyWithin after ctx, the context of the faults. It is for
// things that may fail during faults, but must work afterwards.
func (w *world) afterFaults(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(w.runCtx)
	stop := context.AfterFunc(ctx, func() {
		if wait(later, readyWithin) {
			cancel()
		}
	})
	return later, func() { stop(); cancel() }
}

// remove removes n from the cluster. It retries, because there may be other faults.
func (w *world) remove(ctx context.Context, n *node) error {
	ctx, cancel := w.afterFaults(ctx)
	defer cancel()
	err := retry(ctx, func() error {
		err := errors.New("no other node is running")
		for _, m := range w.members() {
			if m == n || !m.running() {
				continue
			}
			if err = m.api.Call(ctx, "DELETE", "/v1/cluster/members/"+n.id, nil, nil); err == nil {
				return nil
			}
			if api.AsProblem(err).Code == api.NotFound { // an earlier attempt was successful
				return nil
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("node %s was not removed within %v after the last fault: %w", n.id, readyWithin, err)
	}
	return nil
}

// awaitVoter approves n if it is awaiting approval. It returns once n is a voter of every shard, or another fault
// has removed it.
func (w *world) awaitVoter(ctx context.Context, n *node) error {
	ctx, cancel := w.afterFaults(ctx)
	defer cancel()
	err := retry(ctx, func() error {
		if w.find(n.id) == nil {
			return nil
		}
		s, err := n.status(ctx)
		if err != nil {
			return err
		}
		if len(s.Waiting) > 0 {
			m := w.members()
			return cmp.Or(m[rand.IntN(len(m))].api.Call(ctx, "POST", "/v1/cluster/members", api.MemberRequest{ID: n.id}, nil),
				errors.New("it was only just approved"))
		}
		if len(s.Shards) == 0 {
			return errors.New("it knows no shards")
		}
		for _, g := range s.Shards {
			if !slices.ContainsFunc(g.Members, func(m api.MemberStatus) bool { return m.ID == n.id && m.Voter && !m.Repairing }) {
				return fmt.Errorf("it is not a voter of shard %d", g.ID)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("node %s was not a voter everywhere %v after the last fault: %w", n.id, readyWithin, err)
	}
	return nil
}
