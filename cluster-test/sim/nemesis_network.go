package sim

import "time"

func ids(nodes []*node) (list []string) {
	for _, n := range nodes {
		list = append(list, n.id)
	}
	return list
}

// shuffled returns the hosts of the members in random order.
func (n *nemesis) shuffled() []string {
	list := ids(n.w.members())
	n.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// eachLink calls f for the links from all hosts of a to all other hosts of b.
func eachLink(a, b []string, f func(from, to string)) {
	for _, from := range a {
		for _, to := range b {
			if from != to {
				f(from, to)
			}
		}
	}
}

// cut stops everything that some hosts send to others.
func (n *nemesis) cut(from, to []string) (mend func()) {
	n.w.logf("nothing gets from %v to %v", from, to)
	eachLink(from, to, n.w.net.cut)
	return func() { eachLink(from, to, n.w.net.heal) }
}

// separate cuts the links between two groups of hosts in both directions.
func (n *nemesis) separate(a, b []string) (mend func()) {
	there, back := n.cut(a, b), n.cut(b, a)
	return func() { there(); back() }
}

// split separates the nodes into two groups. Callers reach both.
func (n *nemesis) split() func() {
	hosts := n.shuffled()
	k := 1 + n.rng.IntN(len(hosts)-1)
	return n.separate(hosts[:k], hosts[k:])
}

func (n *nemesis) oneWay() func() {
	hosts := n.shuffled()
	return n.cut(hosts[:1], hosts[1:2])
}

// bridge separates two nodes that both still reach a third.
func (n *nemesis) bridge() func() {
	hosts := n.shuffled()
	return n.separate(hosts[:1], hosts[1:2])
}

// resets breaks the connections of a leader to other nodes and to its callers.
func (n *nemesis) resets() func() {
	host := n.leader().id
	n.w.logf("the connections of %s are reset", host)
	eachLink([]string{host}, append(ids(n.w.nodes), n.w.callerHosts()...), n.w.net.breakAll)
	return nil
}

func (n *nemesis) slowLink() func() {
	host := n.anyNode().id
	d := time.Duration(1+n.rng.IntN(1500)) * time.Millisecond
	n.w.logf("what %s sends is late by %v", host, d)
	set := func(d time.Duration) {
		eachLink([]string{host}, ids(n.w.nodes), func(from, to string) { n.w.net.slow(from, to, d) })
	}
	set(d)
	return func() { set(0) }
}
