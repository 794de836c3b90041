package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/group"
)

// growth is what the operator of a growing cluster does between the faults.
var growth = []fault{
	{"split-to", (*nemesis).splitTo},
	{"split-key", (*nemesis).splitKey},
	{"split-disturbed", (*nemesis).disturbPreparation},
	{"set-factor", (*nemesis).changeFactor},
	{"new-node", (*nemesis).newNode},
	{"remove-node", (*nemesis).removeNode},
}

// maxShards limits the splits, because each shard makes a simulation slower.
const maxShards = 4

// beginGrowth sets the first replication factor, maybe a quick auto-repair, and traps at a few steps.
func (n *nemesis) beginGrowth() {
	n.setFactor(n.w.firstFactor)
	if n.w.seed%2 == 0 { // shorter than some faults, so that their nodes return at any step of a move
		_ = n.request("PUT", "/v1/cluster/settings", map[string]string{"auto_repair": "5s"})
	}
	set := map[step]*trap{}
	for range n.rng.IntN(7) {
		set[pick(n.rng, steps)] = &trap{
			spared: pick(n.rng, []int{0, 0, 1, 2}), victims: pick(n.rng, []int{1, 1, 2, 3}), cutsPower: n.rng.IntN(2) == 0,
		}
	}
	n.w.traps.replace(set)
}

// request sends a request of the operator to any node. It doesn't wait long, so that faults hit the work that follows.
func (n *nemesis) request(method, path string, body any) error {
	through := n.anyNode()
	err := n.op.node(through.http(), 200*time.Millisecond).Call(context.Background(), method, path, body, nil)
	n.w.logf("%s %s %+v through %s: %v", method, path, body, through.id, err)
	return err
}

func (n *nemesis) splitTo() func() {
	return n.splitShards(api.SplitRequest{To: min(maxShards, n.shardCount()+1+n.rng.IntN(2))})
}

func (n *nemesis) splitKey() func() {
	policy, key := n.op.HotKey()
	return n.splitShards(api.SplitRequest{Key: key, Policy: policy})
}

// splitShards requests a split. Just before it, a caller sends takes whose answers are lost, and it retries them after it.
func (n *nemesis) splitShards(request api.SplitRequest) (mend func()) {
	if n.shardCount() >= maxShards {
		return nil
	}
	id := n.w.callers + 2 + n.w.greedy + n.retriers
	n.retriers++
	c, nodes, host, cutFor := n.w.caller(id), ids(n.w.nodes), []string{callerHost(id)}, upTo(n.rng, time.Second)
	n.w.retrying.Go(func() {
		defer c.close()
		c.TakeFromAllTags() // so that it has connections
		heal := n.cut(nodes, host)
		n.w.retrying.Go(func() {
			time.Sleep(200*time.Millisecond + cutFor)
			eachLink(nodes, host, n.w.net.breakAll)
			heal()
		})
		c.TakeFromAllTags()
	})
	_ = n.request("POST", "/v1/cluster/split?force=true", request)
	return nil
}

// disturbPreparation requests a split, and causes a fault while a replica has divided only some of its tables.
func (n *nemesis) disturbPreparation() (mend func()) {
	if n.shardCount() >= maxShards || len(n.mend) >= n.w.maxFaults {
		return nil
	}
	through, request := n.op.node(n.anyNode().http(), 200*time.Millisecond), api.SplitRequest{To: n.shardCount() + 1}
	n.w.retrying.Go(func() { _ = through.Call(context.Background(), "POST", "/v1/cluster/split?force=true", request, nil) })
	node := n.awaitPreparation(n.w.members())
	if node == nil {
		return nil
	}
	time.Sleep(upTo(n.rng, 15*time.Millisecond))
	switch n.rng.IntN(4) {
	case 0:
		return n.down(node, n.rng.IntN(2) == 0)
	case 1:
		return n.pause(node)
	case 2:
		return n.transfers()
	}
	n.w.elector.burst()
	return nil
}

// awaitPreparation returns the first of some nodes to prepare for a fork, or nil if none does within a second.
func (n *nemesis) awaitPreparation(nodes []*node) (found *node) {
	isPreparing := func(s *group.Shard) bool { return s.ReplicaStatus().PreparesFork }
	poll.Within(context.Background(), time.Second, 2*time.Millisecond, func() bool {
		for _, node := range nodes {
			if node.running() && slices.ContainsFunc(node.proc.srv.Node().Groups().Shards(), isPreparing) {
				found = node
			}
		}
		return found != nil
	})
	return found
}

// missedGrowth keeps a node down while shards split and move. It comes back just as another one goes down.
var missedGrowth = fault{"missed-growth", func(n *nemesis) func() {
	n.endFaults()
	absent := n.anyNode()
	if n.rng.IntN(3) == 0 {
		n.down(absent, n.rng.IntN(2) == 0)
	} else { // it will have a new shard with an empty log; otherwise, a snapshot usually takes it past the fork
		absent.held = true
		n.w.traps.add(childListed, &trap{victims: 1, only: absent})
	}
	firstNew := n.shardCount() + 1
	n.awaitGrowth(4*time.Second, func(c api.Cluster) bool {
		if n.shardCount() < maxShards {
			_ = n.request("POST", "/v1/cluster/split?force=true", api.SplitRequest{To: maxShards})
		}
		return len(c.Shards) > maxShards && c.PendingSplits == 0
	})
	bringBack := n.down(absent, false)
	n.newNode()
	hasMoved := false
	n.awaitGrowth(8*time.Second, func(c api.Cluster) bool {
		hasMoved = hasMoved || c.Moving
		return hasMoved && !c.Moving
	})
	// It is hardest for the first new shard if only the newest node is left to vote with the absent one.
	others := without(n.w.assignedNodes(uint32(firstNew)), absent, n.w.nodes[len(n.w.nodes)-1])
	if len(others) == 0 {
		others = without(n.w.members(), absent)
	}
	mend := n.down(pick(n.rng, others), n.rng.IntN(2) == 0)
	bringBack()
	n.checkLiveness()
	return mend
}}

func without(nodes []*node, excluded ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(excluded, n) })
}

// awaitGrowth waits until a node reports that something is done, but no longer than d.
func (n *nemesis) awaitGrowth(d time.Duration, isDone func(api.Cluster) bool) {
	poll.Within(context.Background(), d, 200*time.Millisecond, func() bool {
		n.revive()
		members := n.w.members()
		i := slices.IndexFunc(members, (*node).running)
		return i >= 0 && isDone(members[i].proc.srv.Cluster())
	})
}

// shardCount returns the most shards that any node has reported so far, including those that are planned.
func (n *nemesis) shardCount() int {
	for _, node := range n.w.members() {
		if node.running() {
			c := node.proc.srv.Cluster()
			for _, r := range c.SlotMap.Ranges {
				n.promisedShards = max(n.promisedShards, int(r.Shard)+c.PendingSplits)
			}
		}
	}
	return max(n.w.shards, n.promisedShards)
}

func (n *nemesis) changeFactor() func() {
	n.setFactor(pick(n.rng, []string{"3", "3", "3", "5", api.ReplicateToAll}))
	return nil
}

func (n *nemesis) setFactor(factor string) {
	v := &n.w.voters
	if number, err := strconv.Atoi(factor); err == nil {
		if factor != n.w.firstFactor { // the cluster may have too few nodes for more
			number = 3
		}
		v.change(func() { v.factor = min(cmp.Or(v.factor, number), number) })
	} else if leaving := n.leaving(); leaving != nil {
		v.excuse(leaving)
		n.w.power.shrink()
	}
	err := n.request("PUT", "/v1/cluster/settings", map[string]string{"replication_factor": factor})
	n.mayLoseFactor = n.mayLoseFactor || factor == api.ReplicateToAll && err != nil
	n.hasFactor = factor != api.ReplicateToAll && !n.mayLoseFactor && (n.hasFactor || err == nil)
}

// atRest returns an error unless a node says that all moves and splits are done, and has only the files that it needs.
func (n *nemesis) atRest(node *node) error {
	c := node.proc.srv.Cluster()
	if c.Moving || c.PendingSplits > 0 || len(c.Shards) <= n.promisedShards {
		return fmt.Errorf("moving is %v, with %d pending splits and the shards %+v", c.Moving, c.PendingSplits, c.Shards)
	}
	want := len(n.w.members())
	if factor, err := strconv.Atoi(c.ReplicationFactor); err == nil {
		want = min(want, factor)
	}
	var errs []error
	for _, s := range c.Shards[1:] {
		assignedNodes := n.w.assignedNodes(s.ID)
		isMember := slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == node.id && m.Voter })
		if len(s.Members) != want || isMember != slices.Contains(assignedNodes, node) {
			errs = append(errs, fmt.Errorf("shard %d has the members %+v and files on %v, want %d", s.ID, s.Members, ids(assignedNodes), want))
		}
		if zones := countZones(assignedNodes); zones < min(want, countZones(n.w.members())) {
			errs = append(errs, fmt.Errorf("shard %d is on %v, which have only %d zones", s.ID, ids(assignedNodes), zones))
		}
	}
	return errors.Join(errs...)
}

// assignedNodes returns the members that have files of a group.
func (w *world) assignedNodes(group uint32) []*node {
	return slices.DeleteFunc(w.members(), func(n *node) bool { return !slices.Contains(n.disk.groups(), group) })
}

func countZones(nodes []*node) int {
	zones := map[string]bool{}
	for _, n := range nodes {
		zones[cmp.Or(n.zone, n.id)] = true
	}
	return len(zones)
}
