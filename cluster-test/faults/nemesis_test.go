//go:build check

package faults

import (
	"iter"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// nemesis causes one fault at a time. A run has two: one owns the nodes' processes and disks, and the other the
// network. So their faults overlap, but they need no locks.
type nemesis struct {
	*cluster
	rng *rand.Rand
}

// fault is a kind of fault.
type fault struct {
	name    string
	longest time.Duration
	// cause causes the fault for d. The nodes are in random order, but the first one is often a leader.
	cause func(n *nemesis, nodes []*process.Node, d time.Duration)
}

var nodeFaults = []fault{
	{"kill", 5 * time.Second, func(n *nemesis, nodes []*process.Node, d time.Duration) { n.kill(nodes[:1], d) }},
	{"kill-majority", 2 * time.Second, func(n *nemesis, nodes []*process.Node, d time.Duration) {
		n.kill(nodes[:len(nodes)/2+1], d)
	}},
	{"kill-all", 2 * time.Second, (*nemesis).kill},
	{"rolling-restart", time.Second, (*nemesis).restartAll},
	{"short-freeze", 600 * time.Millisecond, (*nemesis).freeze}, // too short for an election
	{"freeze", 7 * time.Second, (*nemesis).freeze},
	{"bit-flip", time.Second, (*nemesis).flipBit},
}

var fullDisk = fault{"full-disk", 4 * time.Second, (*nemesis).fillDisk}

var networkFaults = []fault{
	{"halves", 8 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		first, second := hosts[:len(hosts)/2], hosts[len(hosts)/2:]
		if n.rng.IntN(2) == 0 { // otherwise, callers reach both
			first = append([]host{callersHost}, first...)
		}
		n.cut(bothWays(first, second), d)
	})},
	{"isolate", 7 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		n.cut(bothWays(hosts[:1], hosts), d)
	})},
	{"one-way", 7 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		senders := 1 + n.rng.IntN(len(hosts)-1)
		n.cut(between(hosts[:senders], hosts[senders:]), d)
	})},
	{"answers-lost", 6 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		n.cut([]link{{hosts[0], callersHost}}, d)
	})},
	{"flapping", 5 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(n.upTo(300 * time.Millisecond)) {
			n.cut(bothWays(hosts[:1], append(hosts, callersHost)), n.upTo(300*time.Millisecond))
		}
	})},
	{"slow-link", 6 * time.Second, onHosts(func(n *nemesis, hosts []host, d time.Duration) {
		n.throttle(hosts[0], d)
	})},
}

// onHosts adapts a fault of the network.
func onHosts(cause func(*nemesis, []host, time.Duration)) func(*nemesis, []*process.Node, time.Duration) {
	return func(n *nemesis, nodes []*process.Node, d time.Duration) {
		var hosts []host
		for _, node := range nodes {
			hosts = append(hosts, hostOf(node))
		}
		cause(n, hosts, d)
	}
}

// disturbNodes causes faults of processes and disks until end. After each one, all nodes run again.
func (n *nemesis) disturbNodes(end time.Time) {
	faults := nodeFaults
	if sandboxed { // don't fill the machine's disk
		faults = append(faults, fullDisk)
	}
	for f := range n.deal(faults, 2*time.Second, end) {
		for _, node := range n.nodes {
			if !node.Proc.Running() {
				n.t.Errorf("%s ended without a fault: %v\n%s", node.ID, node.Proc.Err(), node.Log.Tail(0, 40))
				return
			}
		}
		n.cause(f)
		n.start()
	}
}

// disturbNetwork causes faults of the network until end.
func (n *nemesis) disturbNetwork(end time.Time) {
	for f := range n.deal(networkFaults, 6*time.Second, end) {
		n.cause(f)
	}
}

// deal yields faults in random order, with a pause before each, until end. No kind is repeated before all others
// have happened.
func (n *nemesis) deal(faults []fault, longestPause time.Duration, end time.Time) iter.Seq[fault] {
	return func(yield func(fault) bool) {
		for {
			for _, i := range n.rng.Perm(len(faults)) {
				time.Sleep(min(n.upTo(longestPause), time.Until(end)))
				if !time.Now().Before(end) || !yield(faults[i]) {
					return
				}
			}
		}
	}
}

func (n *nemesis) cause(f fault) {
	nodes, d := n.shuffled(), n.upTo(f.longest)
	n.logf("%s for %v, starting with %s", f.name, d.Round(time.Millisecond), nodes[0].ID)
	f.cause(n, nodes, d)
}

// upTo returns a random duration below d.
func (n *nemesis) upTo(d time.Duration) time.Duration { return time.Duration(n.rng.Int64N(int64(d))) }

// shuffled returns the nodes in random order. Half of the time, it tries to put the leader of a group first.
func (n *nemesis) shuffled() []*process.Node {
	nodes := slices.Clone(n.nodes)
	n.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	group := n.rng.IntN(2 * (n.shards + 1))
	if s, _ := status(n.t.Context(), nodes[0]); group < len(s.Shards) && s.Shards[group].Leader != nil {
		i := slices.IndexFunc(nodes, func(node *process.Node) bool { return node.ID == *s.Shards[group].Leader })
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	return nodes
}

func (n *nemesis) kill(nodes []*process.Node, d time.Duration) {
	process.Cluster(nodes).Kill()
	time.Sleep(d)
}

func (n *nemesis) restartAll(nodes []*process.Node, d time.Duration) {
	for _, node := range nodes {
		n.terminate(node)
		time.Sleep(d)
		n.start()
	}
}

func (n *nemesis) freeze(nodes []*process.Node, d time.Duration) {
	n.report(nodes[0].Proc.Freeze())
	time.Sleep(d)
	n.report(nodes[0].Proc.Signal(syscall.SIGCONT))
}
