package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// nemesis causes and ends random faults.
type nemesis struct {
	w   *world
	rng *rand.Rand

	mend []pendingRepair // one for each active fault
	op   *caller         // for the operator's requests

	flipped *node // the last one whose disk was damaged
}

// pendingRepair ends a fault.
type pendingRepair struct {
	at time.Time
	do func()
}

// fault is a kind of fault. If mend is not nil, it ends the fault.
type fault struct {
	name string
	do   func(n *nemesis) (mend func())
}

var kinds = []fault{
	{"kill", func(n *nemesis) func() { return n.down(n.anyNode(), false) }},
	{"kill-leader", func(n *nemesis) func() { return n.down(n.leader(), false) }},
	{"power-loss", func(n *nemesis) func() { return n.down(n.anyNode(), true) }},
	{"kill-all", (*nemesis).killAll},
	{"restart", (*nemesis).restart},
	{"split", (*nemesis).split},
	{"isolate-leader", func(n *nemesis) func() { return n.isolate(n.leader(), true, true) }},
	{"mute", func(n *nemesis) func() { return n.isolate(n.anyNode(), true, false) }},
	{"deaf", func(n *nemesis) func() { return n.isolate(n.anyNode(), false, true) }},
	{"mute-leader", func(n *nemesis) func() { return n.isolate(n.leader(), true, false) }},
	{"one-way", (*nemesis).oneWay},
	{"bridge", (*nemesis).bridge},
	{"answers-lost", (*nemesis).answersLost},
	{"resets", (*nemesis).resets},
	{"slow-link", (*nemesis).slowLink},
	{"slow-disk", (*nemesis).slowDisk},
	{"stuck-disk", (*nemesis).stuckDisk},
	{"failing-disk", (*nemesis).failingDisk},
	{"full-disk", (*nemesis).fullDisk},
	{"bit-flip", (*nemesis).bitFlip},
	{"clock-jump", (*nemesis).clockJump},
	{"clock-drift", (*nemesis).clockDrift},
	{"wall-jump", (*nemesis).wallJump},
	{"new-node", (*nemesis).newNode},
	{"remove-node", (*nemesis).removeNode},
	{"transfers", (*nemesis).transfers},
}

// maxDrift is how fast or slow a clock can run, in parts per million.
const maxDrift = 500

// maxNodes limits new-node.
const maxNodes = 6

// run causes faults for this long.
func (n *nemesis) run(d time.Duration) {
	end := time.Now().Add(d)
	for time.Now().Before(end) {
		time.Sleep(upTo(n.rng, 1500*time.Millisecond))
		n.mendDue(time.Now())
		n.revive()
		if len(n.mend) >= 3 {
			continue
		}
		f := pick(n.rng, kinds)
		mend := f.do(n)
		n.w.counts[f.name]++
		if mend != nil {
			n.mend = append(n.mend, pendingRepair{time.Now().Add(100*time.Millisecond + n.length()), mend})
		}
	}
}

// length returns a random duration of a fault: usually long enough for a few elections, sometimes too
// short to notice, or longer than connections survive.
func (n *nemesis) length() time.Duration {
	switch n.rng.IntN(8) {
	case 0:
		return upTo(n.rng, 200*time.Millisecond)
	case 1:
		return upTo(n.rng, 14*time.Second)
	}
	return upTo(n.rng, 4*time.Second)
}

// mendDue ends the faults whose time is over.
func (n *nemesis) mendDue(now time.Time) {
	var later []pendingRepair
	for _, m := range n.mend {
		if m.at.After(now) {
			later = append(later, m)
		} else {
			m.do()
		}
	}
	n.mend = later
}

// healAll ends all faults and starts all nodes.
func (n *nemesis) healAll() {
	n.w.logf("all faults end")
	n.mendDue(time.Now().Add(time.Hour))
	for _, node := range n.w.nodes {
		node.clock.drift(0)
		node.disk.mend()
	}
	for _, node := range n.w.members() {
		n.begin(node)
	}
	n.finishRemovals()
}

// revive restarts nodes that ended because their disk failed, as a supervisor would.
func (n *nemesis) revive() {
	for _, node := range n.w.members() {
		if node.running() || node.held || node.disk.broken() {
			continue
		}
		if node.proc != nil {
			n.w.logf("%s had ended: %v", node.id, node.proc.err)
		}
		n.begin(node)
	}
}

// begin starts a node. It may fail only if the disk does.
func (n *nemesis) begin(node *node) {
	if node.running() || node.removed {
		return
	}
	node.held = false
	n.w.logf("start %s", node.id)
	err := node.start()
	if err == nil {
		return
	}
	n.w.logf("%s does not start: %v", node.id, err)
	if !errors.Is(err, errIO) && !errors.Is(err, errDiskFull) && !strings.Contains(err.Error(), "stuck for") {
		n.w.t.Errorf("node %s did not start again: %v", node.id, err)
	}
}

func (n *nemesis) anyNode() *node { return pick(n.rng, n.w.members()) }

// shuffled returns the members in random order.
func (n *nemesis) shuffled() []*node {
	list := n.w.members()
	n.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func ids(nodes []*node) (list []string) {
	for _, n := range nodes {
		list = append(list, n.id)
	}
	return list
}

// leader returns the leader of a random group, or any node if there is none.
func (n *nemesis) leader() *node {
	members := n.w.members()
	for _, i := range n.rng.Perm(len(members)) {
		p := members[i].proc
		if !members[i].running() {
			continue
		}
		shards := p.srv.Cluster().Shards
		if len(shards) == 0 {
			continue
		}
		if id := pick(n.rng, shards).Leader; id != nil {
			for _, node := range members {
				if node.id == *id {
					return node
				}
			}
		}
	}
	return n.anyNode()
}

// down kills a node until the fault ends.
func (n *nemesis) down(node *node, silent bool) func() {
	n.w.logf("kill %s, silent %v", node.id, silent)
	node.held = true
	node.kill(silent)
	return func() { n.begin(node) }
}

func (n *nemesis) killAll() func() {
	n.w.logf("kill all")
	var wg sync.WaitGroup
	nodes := n.w.members()
	for _, node := range nodes {
		node.held = true
		wg.Go(func() { node.kill(true) })
	}
	wg.Wait()
	return func() {
		for _, node := range nodes {
			n.begin(node)
		}
	}
}

// restart stops a node cleanly and starts it again at once.
func (n *nemesis) restart() func() {
	node := n.anyNode()
	n.w.logf("restart %s", node.id)
	_ = node.terminate() // can fail because of a disk
	n.begin(node)
	return nil
}

// cut cuts the link between two hosts in one or both directions.
func (n *nemesis) cut(a, b string, there, back bool) (mend func()) {
	if there {
		n.w.net.cut(a, b)
	}
	if back {
		n.w.net.cut(b, a)
	}
	return func() {
		if there {
			n.w.net.heal(a, b)
		}
		if back {
			n.w.net.heal(b, a)
		}
	}
}

func callAll(list []func()) func() {
	return func() {
		for _, f := range list {
			f()
		}
	}
}

// split separates the nodes into two groups. Callers reach both.
func (n *nemesis) split() func() {
	nodes := n.shuffled()
	k := 1 + n.rng.IntN(len(nodes)-1)
	n.w.logf("split %v from the others", ids(nodes[:k]))
	var mends []func()
	for _, a := range nodes[:k] {
		for _, b := range nodes[k:] {
			mends = append(mends, n.cut(a.id, b.id, true, true))
		}
	}
	return callAll(mends)
}

// isolate cuts a node's links to other nodes in one or both directions. Callers reach it.
func (n *nemesis) isolate(node *node, sends, hears bool) func() {
	n.w.logf("isolate %s: sends %v, hears %v", node.id, sends, hears)
	var mends []func()
	for _, other := range n.w.nodes {
		if other != node {
			mends = append(mends, n.cut(node.id, other.id, sends, hears))
		}
	}
	return callAll(mends)
}

func (n *nemesis) oneWay() func() {
	nodes := n.shuffled()
	a, b := nodes[0], nodes[1]
	n.w.logf("nothing gets from %s to %s", a.id, b.id)
	return n.cut(a.id, b.id, true, false)
}

// bridge separates two nodes that both still reach a third.
func (n *nemesis) bridge() func() {
	nodes := n.shuffled()
	a, b := nodes[0], nodes[1]
	n.w.logf("%s and %s are parted", a.id, b.id)
	return n.cut(a.id, b.id, true, true)
}

// answersLost delivers callers' requests to a node, but not the answers.
func (n *nemesis) answersLost() func() {
	node := n.leader()
	n.w.logf("the answers of %s to its callers are lost", node.id)
	var mends []func()
	for i := range n.w.callers + 1 {
		mends = append(mends, n.cut(node.id, callerHost(i), true, false))
	}
	return callAll(mends)
}

// resets breaks the connections between two nodes, or between a node and its callers.
func (n *nemesis) resets() func() {
	node := n.leader()
	n.w.logf("the connections of %s are reset", node.id)
	for _, other := range n.w.nodes {
		if other != node {
			n.w.net.breakAll(node.id, other.id)
		}
	}
	for i := range n.w.callers + 1 {
		n.w.net.breakAll(node.id, callerHost(i))
	}
	return nil
}

func (n *nemesis) slowLink() func() {
	node := n.anyNode()
	d := time.Duration(1+n.rng.IntN(1500)) * time.Millisecond
	n.w.logf("what %s sends is late by %v", node.id, d)
	set := func(d time.Duration) {
		for _, other := range n.w.nodes {
			if other != node {
				n.w.net.slow(node.id, other.id, d)
			}
		}
	}
	set(d)
	return func() { set(0) }
}

func (n *nemesis) slowDisk() func() {
	node := n.anyNode()
	d := time.Duration(1+n.rng.IntN(400)) * time.Millisecond
	n.w.logf("the disk of %s is slow by %v", node.id, d)
	node.disk.change(func(d2 *drive) { d2.slow = d })
	return func() { node.disk.change(func(d *drive) { d.slow = 0 }) }
}

// stuckDisk blocks a node's writes. After ten seconds, the node must end.
func (n *nemesis) stuckDisk() func() {
	node := n.anyNode()
	d := upTo(n.rng, 14*time.Second)
	n.w.logf("the disk of %s is stuck for %v", node.id, d)
	node.disk.change(func(f *drive) { f.stuck = time.Now().Add(d) })
	return nil
}

func (n *nemesis) failingDisk() func() {
	node := n.anyNode()
	n.w.logf("the next write of %s fails", node.id)
	node.disk.change(func(d *drive) { d.failing = 1 })
	return nil
}

func (n *nemesis) fullDisk() func() {
	node := n.anyNode()
	n.w.logf("the disk of %s is full", node.id)
	node.disk.change(func(d *drive) { d.full = true })
	return func() { node.disk.change(func(d *drive) { d.full = false }) }
}

// bitFlip damages the files of one group, or of all, on a stopped node. Only one node may be damaged
// at a time, because it needs the data of the others.
func (n *nemesis) bitFlip() func() {
	node := n.anyNode()
	if n.flipped != nil && !n.flipped.removed && !n.flipped.isHealthy(0) || !node.isHealthy(3) {
		return nil
	}
	n.flipped = node
	groups := []uint32{uint32(n.rng.IntN(n.w.shards + 1))}
	if n.rng.IntN(2) == 0 {
		groups = groups[:0]
		for g := range n.w.shards + 1 {
			groups = append(groups, uint32(g))
		}
	}
	n.w.logf("bits flip on the disk of %s, in the files of groups %d", node.id, groups)
	mend := n.down(node, n.rng.IntN(2) == 0)
	for _, g := range groups {
		node.disk.flip(g)
	}
	return mend
}

// isHealthy reports whether a node says that it is a voter of every group, that no repair is in
// progress, and that each group has at least this many voters that will stay.
func (n *node) isHealthy(voters int) bool {
	if !n.running() {
		return false
	}
	shards := n.proc.srv.Cluster().Shards
	for _, s := range shards {
		votes, own := 0, false
		for _, m := range s.Members {
			for _, node := range n.w.members() {
				if m.ID == node.id && m.Voter {
					votes++
				}
			}
			own = own || m.ID == n.id && m.Voter && !m.Repairing
		}
		if votes < voters || !own {
			return false
		}
	}
	return len(shards) > 0
}

// clockJump moves a monotonic clock back, or forward by more than a second. Nodes don't ignore
// smaller steps forward, because they look like a slow machine.
func (n *nemesis) clockJump() func() {
	node := n.anyNode()
	d := 1100*time.Millisecond + time.Duration(n.rng.ExpFloat64()*float64(time.Minute))
	if n.rng.IntN(2) == 0 {
		d = -time.Duration(n.rng.ExpFloat64() * float64(time.Minute))
	}
	n.w.logf("the clock of %s jumps by %v", node.id, d)
	node.clock.jump(d)
	return nil
}

func (n *nemesis) clockDrift() func() {
	node := n.anyNode()
	ppm := n.rng.Int64N(2*maxDrift+1) - maxDrift
	n.w.logf("the clock of %s drifts by %d ppm", node.id, ppm)
	node.clock.drift(ppm)
	return nil
}

// wallJump changes a node's time of day by seconds to years.
func (n *nemesis) wallJump() func() {
	node := n.anyNode()
	unit := []time.Duration{time.Second, time.Hour, 10_000 * time.Hour}[n.rng.IntN(3)]
	d := time.Duration((2*n.rng.Float64() - 1) * n.rng.ExpFloat64() * float64(unit))
	n.w.logf("the time of day of %s jumps by %v", node.id, d)
	node.wall.jump(d)
	return nil
}

// newNode adds a node, up to maxNodes.
func (n *nemesis) newNode() func() {
	if len(n.w.nodes) >= maxNodes {
		return nil
	}
	var join []string
	for _, node := range n.w.members() {
		join = append(join, node.raft())
	}
	node := n.w.addNode(0, join)
	n.w.logf("%s joins", node.id)
	n.begin(node)
	return nil
}

// removeNode removes a node if there are enough others. Its process continues for a while.
func (n *nemesis) removeNode() func() {
	members := n.w.members()
	if len(members) < 4 || slices.ContainsFunc(n.w.nodes, func(node *node) bool { return node.gone && !node.removed }) {
		return nil
	}
	node := n.anyNode()
	node.gone = true
	n.remove(node)
	return func() {
		if node.removed {
			node.held = true
			_ = node.terminate()
		}
	}
}

// remove requests a removal once.
func (n *nemesis) remove(node *node) {
	through := n.anyNode()
	err := n.op.node(through.http(), 20*time.Second).Call(context.Background(), "DELETE", "/v1/cluster/members/"+node.id, nil, nil)
	n.w.logf("remove %s through %s: %v", node.id, through.id, err)
	node.removed = err == nil || api.AsProblem(err).Code == api.NotFound
}

// finishRemovals repeats removals that other faults have interrupted. Until then, the cluster may
// still need the node's vote.
func (n *nemesis) finishRemovals() {
	for _, node := range n.w.nodes {
		for range 60 {
			if !node.gone || node.removed {
				break
			}
			n.begin(node)
			time.Sleep(time.Second)
			n.revive()
			n.remove(node)
		}
		if node.gone && !node.removed {
			n.w.t.Errorf("%s was not removed in time", node.id)
		}
	}
}

// transfers moves leaders as fast as possible.
func (n *nemesis) transfers() func() {
	for range 3 + n.rng.IntN(6) {
		to, through, shard := n.anyNode(), n.anyNode(), n.rng.IntN(n.w.shards+1)
		path := fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard)
		err := n.op.node(through.http(), 2*time.Second).Call(context.Background(), "POST", path, api.TransferRequest{To: to.id}, nil)
		n.w.logf("transfer shard %d to %s through %s: %v", shard, to.id, through.id, err)
	}
	return nil
}
