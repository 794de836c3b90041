package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/cluster/diskspace"
)

// This file has the faults of processes, disks and clocks.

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

// cutPower stops machines at the same moment. Each comes back at its own time, the last one when the fault ends.
func (n *nemesis) cutPower(nodes ...*node) func() {
	nodes = slices.Compact(nodes)
	n.w.logf("%v lose power", ids(nodes))
	var wg sync.WaitGroup
	for _, node := range nodes {
		node.held = true
		wg.Go(func() { node.kill(true) })
	}
	wg.Wait()
	for _, node := range nodes {
		n.w.power.cut(node)
	}
	last := pick(n.rng, nodes)
	for _, node := range nodes {
		if node != last {
			n.mend = append(n.mend, pendingRepair{time.Now().Add(upTo(n.rng, time.Second)), func() { n.begin(node) }})
		}
	}
	return func() { n.begin(last) }
}

// loseOneOfTwoCopies causes what the voting rule is for. A leader commits entries with one follower, and is
// partitioned. That follower loses power, and then meets a node that never had them.
func (n *nemesis) loseOneOfTwoCopies() {
	i := slices.IndexFunc(n.w.members(), func(m *node) bool { return m.running() && m.proc.srv.Node().CheckLeader(1) == nil })
	if i < 0 {
		return
	}
	leader, all := n.w.members()[i], ids(n.w.nodes)
	others := slices.DeleteFunc(slices.Clone(n.w.members()), func(m *node) bool { return m == leader })
	reconnectSpare := n.separate(ids(others[1:]), all)
	time.Sleep(200 * time.Millisecond)
	reconnectLeader := n.separate([]string{leader.id}, all)
	restart := n.cutPower(others[0])
	restart()
	reconnectSpare()
	time.Sleep(5 * time.Second)
	reconnectLeader()
}

// restart stops a node cleanly and starts it again at once, perhaps with another --fsync-interval.
func (n *nemesis) restart() func() {
	node := n.anyNode()
	n.w.logf("restart %s", node.id)
	_ = node.terminate() // can fail because of a disk
	node.fsyncInterval = pick(n.rng, n.w.intervals)
	n.begin(node)
	return nil
}

// pause makes a node unresponsive. It keeps its state and its connections.
func (n *nemesis) pause(node *node) func() {
	n.w.logf("pause %s", node.id)
	n.w.net.pauseHost(node.id)
	return func() {
		n.w.logf("wake %s", node.id)
		n.w.net.wakeHost(node.id)
	}
}

func (n *nemesis) slowDisk() func() {
	node := n.anyNode()
	d := time.Duration(1+n.rng.IntN(400)) * time.Millisecond
	n.w.logf("the disk of %s is slow by %v", node.id, d)
	node.disk.change(func(disk *drive) { disk.slow = d })
	return func() { node.disk.change(func(d *drive) { d.slow = 0 }) }
}

// stuckDisk blocks a node's writes. After ten seconds, the node must end.
func (n *nemesis) stuckDisk() func() {
	node := n.anyNode()
	d := upTo(n.rng, 14*time.Second)
	n.w.logf("the disk of %s is stuck for %v", node.id, d)
	node.disk.hang(d)
	return nil
}

// hangDisk blocks a node's writes for so short a time that the node survives.
func (n *nemesis) hangDisk(node *node) func() {
	d := 200*time.Millisecond + upTo(n.rng, pick(n.rng, []time.Duration{time.Second, 8800 * time.Millisecond}))
	n.w.logf("the disk of %s hangs for %v", node.id, d)
	node.disk.hang(d)
	return nil
}

// stallLeader blocks a leader's writes for up to two seconds, and returns it while that lasts.
func (n *nemesis) stallLeader() *node {
	leader, d := n.leader(), 100*time.Millisecond+upTo(n.rng, 1900*time.Millisecond)
	n.w.logf("the disk of %s stalls for %v", leader.id, d)
	leader.disk.hang(d)
	time.Sleep(upTo(n.rng, d/4))
	return leader
}

// stallOther blocks the writes of another node, so that too few may have the leader's last entries.
func (n *nemesis) stallOther(leader *node) {
	n.hangDisk(pick(n.rng, without(n.w.members(), leader)))
	time.Sleep(upTo(n.rng, 200*time.Millisecond))
}

func (n *nemesis) stall() func() {
	n.stallLeader()
	return nil
}

func (n *nemesis) stallTwo() func() {
	n.stallOther(n.stallLeader())
	return nil
}

func (n *nemesis) cutPowerInStall() func() {
	leader := n.stallLeader()
	if n.rng.IntN(2) == 0 {
		n.stallOther(leader)
	}
	return n.cutPower(pick(n.rng, [][]*node{{leader}, n.w.members()})...)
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

// almostFullDisk makes a node reject entries, once it has noticed.
func (n *nemesis) almostFullDisk() func() {
	node := n.anyNode()
	n.w.logf("the disk of %s is almost full", node.id)
	node.disk.leaveFree(diskspace.Reserve(diskSize) / 4)
	return func() { node.disk.change(func(d *drive) { d.used = 0 }) }
}

// bitFlip damages the files of one group, or of all, on a stopped node. Only one node may be damaged
// at a time, because it needs the data of the others.
func (n *nemesis) bitFlip() func() {
	node := n.anyNode()
	if n.repairing() || !node.isHealthy(3) || n.w.defersSyncs() && !n.allVote() {
		return nil
	}
	n.flipped = node
	n.w.power.damaged(node)
	n.w.voters.excuse(node)
	mend := n.down(node, n.rng.IntN(2) == 0)
	groups := node.disk.groups()
	if n.rng.IntN(2) == 0 {
		groups = []uint32{pick(n.rng, groups)}
	}
	n.w.logf("bits flip on the disk of %s, in the files of groups %d", node.id, groups)
	for _, g := range groups {
		node.disk.flip(g)
	}
	return func() {
		mend()
		n.w.elector.maybeBurst()
	}
}

func (n *nemesis) repairing() bool {
	return n.flipped != nil && !n.flipped.removed && !n.flipped.isHealthy(0)
}

// allVote reports whether no replica is joining or leaving. If one is, and a majority loses power while another node is
// damaged, the cluster waits for an operator.
func (n *nemesis) allVote() bool {
	return !slices.ContainsFunc(n.w.nodes, func(node *node) bool {
		return !node.removed && (node.gone || !node.isHealthy(0) || node.proc.srv.Cluster().Moving)
	})
}

// isHealthy reports whether a node says that it is a voter of every group that it should hold, that no repair is in
// progress, and that each group has at least this many voters that will stay.
func (n *node) isHealthy(voters int) bool {
	if !n.running() || n.disk.isDamaged() {
		return false
	}
	c := n.proc.srv.Cluster()
	for _, s := range c.Shards {
		votes, own := 0, c.ReplicationFactor != "" && !slices.Contains(s.MovingTo, n.id)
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
	return len(c.Shards) > 0
}

// maxDrift is how fast or slow a clock can run, in parts per million.
const maxDrift = 500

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
