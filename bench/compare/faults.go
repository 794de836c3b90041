package main

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

const (
	faultLength = 5 * time.Second
	hangLength  = 7 * time.Second // longer than a leader of rlstore rides out
)

// fault is a row of the table of failures.
type fault struct {
	name
	what      string // KEYS stands for -stored-keys
	loopDisks bool   // each node needs a file system that can hang
	network   bool   // each node needs a network namespace
	// applies reports whether a store can have this fault. If nil, all can.
	applies func(trio) bool
	// prepare runs before the calls begin. It may be nil.
	prepare func(*scene, context.Context) error
	// cause returns when the fault is over.
	cause func(*scene, context.Context) error
}

var faults = []fault{
	{name: "none", what: "nothing", cause: (*scene).wait},
	{name: "kill", what: "the leader is killed", cause: (*scene).kill},
	{name: "pause", what: "the leader is paused", cause: (*scene).pause},
	{name: "stall", what: "the leader's disk stalls for 150 ms", loopDisks: true, cause: hangDisk(150 * time.Millisecond)},
	{name: "long-stall", what: "the same for 3 s", loopDisks: true, cause: hangDisk(3 * time.Second)},
	{name: "disk", what: "the leader's disk hangs", loopDisks: true, cause: hangDisk(hangLength)},
	{
		name: "own-disk", what: "the disk of the callers' own node hangs", loopDisks: true,
		applies: callersChooseNode, prepare: (*scene).callVictim, cause: hangDisk(hangLength),
	},
	{name: "link", what: "the link between the leader and the callers' node is cut", network: true, applies: callersChooseNode, cause: (*scene).cutLink},
	{name: "port", what: "packets to the leader's Raft port are dropped", network: true, applies: callersChooseNode, cause: (*scene).closePort},
	{name: "follower", what: "a follower is paused", prepare: (*scene).chooseFollower, cause: (*scene).pause},
	{name: "restart", what: "a rolling restart", cause: (*scene).restartAll},
	{
		name: "snapshot", what: "a snapshot of KEYS keys", applies: is[snapshotter],
		prepare: func(s *scene, ctx context.Context) error { return s.trio.(snapshotter).prepareSnapshot(ctx, s.keys) },
		cause:   func(s *scene, ctx context.Context) error { return s.trio.(snapshotter).snapshot(ctx) },
	},
	{
		name: "split", what: "a split, with KEYS keys", applies: is[splitter],
		prepare: func(s *scene, ctx context.Context) error { return s.trio.(splitter).fill(ctx, s.keys) },
		cause:   func(s *scene, ctx context.Context) error { return s.trio.(splitter).split(ctx) },
	},
	{
		name: "edit", what: "an edit of the policy of KEYS keys", applies: is[*rlstoreTrio],
		prepare: func(s *scene, ctx context.Context) error { return s.trio.(*rlstoreTrio).fill(ctx, s.keys) },
		cause:   func(s *scene, ctx context.Context) error { return s.trio.(*rlstoreTrio).edit(ctx, s.keys) },
	},
}

func is[T any](t trio) bool {
	_, ok := t.(T)
	return ok
}

// callersChooseNode is false for Redis, whose callers always use the primary.
func callersChooseNode(t trio) bool { return !is[*redisTrio](t) }

// scene is a running store, and the roles of its nodes in one fault.
type scene struct {
	trio
	disks []*loopDisk // of each node, if the fault needs them
	net   network     // if the fault needs one
	keys  int         // to store before a snapshot, a split or an edit

	leaderOf func(key string) int // before the fault
	victim   int
	caller   atomic.Int32 // the node that gets the calls
	wanted   func(key string) bool
}

// cast makes a leader the victim, and sends calls for all keys to another node. Both change with the round, because it
// may matter whether the victim also leads the catalog, and whether the callers' node wins the election.
func (s *scene) cast(ctx context.Context, round int) (err error) {
	if s.leaderOf, err = s.leaders(ctx); err != nil {
		return err
	}
	s.victim = s.leaderOf(probeKey(round))
	s.caller.Store(int32(s.victim+1+round%2) % 3)
	s.wanted = func(string) bool { return true }
	return nil
}

var errLeaderMoved = errors.New("a leader has changed unexpectedly")

// checkRoles returns errLeaderMoved if the fault would hit a node in another role than planned.
func (s *scene) checkRoles(ctx context.Context) error {
	leaderOf, err := s.leaders(ctx)
	if err != nil {
		return err
	}
	for i := range 100 { // enough keys for each shard to have some
		if key := probeKey(i); leaderOf(key) != s.leaderOf(key) {
			return errLeaderMoved
		}
	}
	return nil
}

func (s *scene) callVictim(context.Context) error {
	s.caller.Store(int32(s.victim))
	return nil
}

// chooseFollower makes the third node the victim. It may lead other shards, so the calls avoid those.
func (s *scene) chooseFollower(context.Context) error {
	const sumOfNodes = 0 + 1 + 2
	s.victim = sumOfNodes - s.victim - int(s.caller.Load())
	s.wanted = func(key string) bool { return s.leaderOf(key) != s.victim }
	return nil
}

// wait lasts as long as a fault, so that it meets as many of the machine's own hiccups.
func (*scene) wait(ctx context.Context) error { return backoff.Sleep(ctx, faultLength) }

func (s *scene) kill(ctx context.Context) error {
	if err := s.checkRoles(ctx); err != nil {
		return err
	}
	s.nodes()[s.victim].Proc.Kill()
	if err := backoff.Sleep(ctx, faultLength); err != nil {
		return err
	}
	return s.revive(ctx, s.victim)
}

func (s *scene) pause(ctx context.Context) error {
	if err := s.checkRoles(ctx); err != nil {
		return err
	}
	p := s.nodes()[s.victim].Proc
	if err := p.Freeze(); err != nil {
		return err
	}
	return errors.Join(backoff.Sleep(ctx, faultLength), p.Signal(syscall.SIGCONT))
}

func hangDisk(length time.Duration) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) error {
		if err := s.checkRoles(ctx); err != nil {
			return err
		}
		d := s.disks[s.victim]
		if err := d.freeze(); err != nil {
			return err
		}
		return errors.Join(backoff.Sleep(ctx, length), d.thaw())
	}
}

func (s *scene) cutLink(ctx context.Context) error {
	caller := int(s.caller.Load())
	return s.dropPackets(ctx, map[int]string{s.victim: "--source " + s.net.ip(caller), caller: "--source " + s.net.ip(s.victim)})
}

func (s *scene) closePort(ctx context.Context) error {
	return s.dropPackets(ctx, map[int]string{s.victim: "--protocol tcp --dport " + portOf(s.nodes()[s.victim].Raft)})
}

// dropPackets applies a rule for each of some nodes; see [network.drop].
func (s *scene) dropPackets(ctx context.Context, rules map[int]string) error {
	err := s.checkRoles(ctx)
	for node, rule := range rules {
		if err == nil {
			err = s.net.drop(node, rule)
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(backoff.Sleep(ctx, faultLength), s.net.heal())
}

// restartAll restarts one node after the other, and the leader last. As with a load balancer, the calls leave a node
// before it stops.
func (s *scene) restartAll(ctx context.Context) error {
	const drain = 500 * time.Millisecond
	for i := range 3 {
		node := (s.victim + 1 + i) % 3
		s.caller.Store(int32(node+1) % 3)
		if err := backoff.Sleep(ctx, drain); err != nil {
			return err
		}
		if err := s.shutDown(ctx, node); err != nil {
			return err
		}
		if err := s.revive(ctx, node); err != nil {
			return err
		}
	}
	return nil
}
