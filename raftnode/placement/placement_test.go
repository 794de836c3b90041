package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func cluster(nodes, zones int, slots ...int) Cluster {
	c := Cluster{Factor: 3, Slots: append([]int{0}, slots...)}
	for i := range nodes {
		c.Nodes = append(c.Nodes, Node{ID: fmt.Sprint("n", i), Up: true})
		if zones > 0 {
			c.Nodes[i].Zone = fmt.Sprint("z", i%zones)
		}
	}
	return c
}

// onFirst puts every group on the first n nodes.
func (c Cluster) onFirst(n int) [][]string {
	var ids []string
	for _, node := range c.Nodes[:n] {
		ids = append(ids, node.ID)
	}
	return slices.Repeat([][]string{ids}, len(c.Slots))
}

func copies(before, after [][]string) (n int) {
	for shard := 1; shard < len(after); shard++ {
		for _, id := range after[shard] {
			n += count(!slices.Contains(before[shard], id))
		}
	}
	return n
}

var twelve = slices.Repeat([]int{341, 341, 342}, 4)

func TestSixNodesEachHoldHalfOfTwelveShardsAndLeadASixth(t *testing.T) {
	for _, slots := range [][]int{twelve, slices.Repeat([]int{256, 256, 512}, 4)} {
		for _, zones := range []int{0, 2, 3} {
			for _, start := range []int{3, 6} {
				c := cluster(6, zones, slots...)
				held, led := map[string]int{}, map[string]int{}
				for i, assignedNodes := range c.Balance(c.onFirst(start))[1:] {
					led[assignedNodes[0]] += slots[i]
					for _, id := range assignedNodes {
						held[id] += slots[i]
					}
				}
				for _, n := range c.Nodes {
					if held[n.ID] < 2040 || held[n.ID] > 2056 || max(led[n.ID]-683, 683-led[n.ID]) > slices.Max(slots)*2/3 {
						t.Errorf("%v, %d zones, from %d nodes: they hold %v and lead %v", slots, zones, start, held, led)
						break
					}
				}
			}
		}
	}
}

func TestOnlyTheNodeThatComesOrGoesCausesCopies(t *testing.T) {
	assignedNodes := cluster(3, 0, twelve...).onFirst(3)
	for nodes := 4; nodes <= 12; nodes++ {
		next := cluster(nodes, 0, twelve...).Balance(assignedNodes)
		if got := copies(assignedNodes, next); got != 36/nodes {
			t.Errorf("node %d causes %d copies, want %d", nodes, got, 36/nodes)
		}
		assignedNodes = next
	}
	for nodes := 12; nodes > 3; nodes-- {
		c := cluster(nodes, 0, twelve...)
		c.Nodes[nodes-1].Leaving = true
		held := 0
		for _, list := range assignedNodes[1:] {
			held += count(slices.Contains(list, c.Nodes[nodes-1].ID))
		}
		next := c.Balance(assignedNodes)
		if got := copies(assignedNodes, next); got != held {
			t.Errorf("node %d held %d shards, and causes %d copies", nodes, held, got)
		}
		assignedNodes = next
	}
}

func TestAPlacementRestsAndSurvivesAZone(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 300 {
		c := cluster(4+rng.IntN(9), 3)
		for range 1 + rng.IntN(20) {
			c.Slots = append(c.Slots, []int{1, 128, 256, 256}[rng.IntN(4)])
		}
		zoneOf := map[string]string{}
		for i := range c.Nodes {
			if n := &c.Nodes[i]; i >= 3 {
				n.Zone, n.Leaving = fmt.Sprint("z", rng.IntN(3)), rng.IntN(5) == 0
			}
			zoneOf[c.Nodes[i].ID] = c.Nodes[i].Zone
		}
		rng.Shuffle(len(c.Nodes), reflect.Swapper(c.Nodes))
		assignedNodes := c.Balance(c.onFirst(1 + rng.IntN(len(c.Nodes))))
		for group, list := range assignedNodes {
			inZone := map[string]int{}
			for _, id := range list {
				inZone[zoneOf[id]]++
				leaving := slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.ID == id && n.Leaving })
				if leaving || 2*inZone[zoneOf[id]] >= len(list) || len(list) != 3 && (group > 0 || len(list) != 5) {
					t.Fatalf("%+v: group %d is on %v", c, group, list)
				}
			}
		}
		c.Nodes[0].Up = rng.IntN(2) == 0
		if again := c.Balance(assignedNodes); !reflect.DeepEqual(again, assignedNodes) {
			t.Fatalf("%+v: %v became %v", c, assignedNodes, again)
		}
	}
}

func TestALeavingNodeKeepsWhatNoOtherCanTake(t *testing.T) {
	c := cluster(4, 0, 4096)
	c.Nodes[0].Leaving, c.Nodes[3].Up = true, false
	if got := c.Balance(c.onFirst(3))[1]; !slices.Equal(got, []string{"n1", "n2", "n0"}) {
		t.Errorf("the shard is on %v", got)
	}
}

func TestAFullNodeKeepsOnlyWhatNoOtherHasRoomFor(t *testing.T) {
	for _, tt := range []struct {
		name   string
		fourth Node
		want   string
	}{
		{"it has room", Node{Up: true}, "[n0 n2 n3]"},
		{"it shares a zone", Node{Up: true, Zone: "z0"}, "[n0 n2 n3]"},
		{"it is down", Node{}, "[n0 n1 n2]"},
		{"it is full", Node{Full: true}, "[n0 n1 n2]"},
		{"it is cramped", Node{Up: true, Cramped: true}, "[n0 n1 n2]"},
	} {
		c := cluster(4, 4, 4096)
		c.Nodes[1].Up, c.Nodes[1].Full = false, true
		c.Nodes[3], c.Nodes[3].ID = tt.fourth, "n3"
		for _, assignedNodes := range c.Balance(c.onFirst(3)) {
			testutil.Equal(t, tt.name, fmt.Sprint(slices.Sorted(slices.Values(assignedNodes))), tt.want)
		}
	}
}

func TestNoPlacementHasFewerHealthyAssignedNodesThanItCouldKeep(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 1000 {
		c := cluster(3+rng.IntN(5), rng.IntN(4), slices.Repeat([]int{256}, 1+rng.IntN(6))...)
		isUp := map[string]bool{}
		for i := range c.Nodes {
			n := &c.Nodes[i]
			n.Up, n.Cramped = rng.IntN(3) > 0, rng.IntN(4) == 0
			n.Full, isUp[n.ID] = !n.Up && rng.IntN(2) == 0, n.Up
		}
		healthy := func(assignedNodes []string) (n int) {
			for _, id := range assignedNodes {
				n += count(isUp[id])
			}
			return n
		}
		before := c.onFirst(1 + rng.IntN(len(c.Nodes)))
		after := c.Balance(before)
		for group := range after {
			if healthy(after[group]) < min(len(after[group]), healthy(before[group])) {
				t.Fatalf("%+v: %v became %v", c, before[group], after[group])
			}
		}
		if again := c.Balance(after); !reflect.DeepEqual(again, after) {
			t.Fatalf("%+v: %v became %v", c, after, again)
		}
	}
}

func BenchmarkFromThreeToAHundredNodes(b *testing.B) {
	c := cluster(100, 3, slices.Repeat([]int{64}, 64)...)
	for b.Loop() {
		c.Balance(c.onFirst(3))
	}
}
