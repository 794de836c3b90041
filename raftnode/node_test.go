package raftnode

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
)

func TestThreeNodesFormOneCluster(t *testing.T) {
	c := startCluster(t, 3)
	id := c.nodes[0].Cluster().ClusterID
	for _, n := range c.nodes {
		if n.Cluster().ClusterID != id || id == "" {
			t.Fatalf("cluster ids %q and %q", n.Cluster().ClusterID, id)
		}
		if got := n.Catalog().ClusterID; got != id {
			t.Errorf("the catalog says cluster %q, want %q", got, id)
		}
	}
	for shard := uint32(1); shard <= 2; shard++ {
		for want := int64(9); want >= 0; want-- {
			res := c.mustTake(shard)
			if res.Status != api.StatusAllowed || res.Limits[0].Remaining != want {
				t.Fatalf("shard %d: %+v, want allowed with %d left", shard, res, want)
			}
		}
		if res := c.mustTake(shard); res.Status != api.StatusDenied {
			t.Fatalf("shard %d: %+v, want denied", shard, res)
		}
		at, _ := c.leader(shard)
		_, err := take(t, c.nodes[(at+1)%3], shard, "")
		if p := api.AsProblem(err); err == nil || p.Code != api.NotLeader || p.Outcome != api.NotApplied {
			t.Errorf("a follower of shard %d said %v", shard, err)
		}
	}
}

func TestNodesFindEachOtherThroughASharedJoinAddress(t *testing.T) {
	for name, join := range map[string]func(i int, addrs []string) []string{
		"all join the last": func(i int, addrs []string) []string {
			if i == 2 {
				return nil
			}
			return addrs[2:]
		},
		"all join the first": func(_ int, addrs []string) []string { return addrs[:1] },
		"each joins the next": func(i int, addrs []string) []string {
			if i == 2 {
				return nil
			}
			return addrs[i+1 : i+2]
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startJoined(t, 3, join)
			for _, n := range c.nodes {
				if got := len(n.Cluster().Nodes); got != 3 || n.Cluster().ClusterID != c.nodes[0].Cluster().ClusterID {
					t.Errorf("%s is in cluster %s with %d nodes", n.NodeID(), n.Cluster().ClusterID, got)
				}
			}
		})
	}
}

func TestANodeStopsIfJoinLeadsToTwoClusters(t *testing.T) {
	a, b := startCluster(t, 1), startCluster(t, 1)
	log := countLines("leads to two clusters")
	a.log = log
	fatal := make(chan error, 1)
	l := a.listen(1)
	cfg := a.config(1)
	cfg.Join = []string{a.addrs[0], b.addrs[0]}
	cfg.OnFatal = func(err error) { fatal <- err }
	a.nodes = append(a.nodes, a.open(cfg, l))
	select {
	case err := <-fatal:
		if !strings.Contains(err.Error(), "two clusters") {
			t.Fatal(err)
		}
		for rest, times := range log.counts() {
			if times != 1 {
				t.Errorf("logged %d times: %s", times, rest)
			}
		}
	case <-time.After(20 * time.Second):
		t.Fatal("it was not refused")
	}
}

func TestACatalogWriteWaitsForTheNodesOwnCopy(t *testing.T) {
	n := startCluster(t, 1).nodes[0]
	n.peers.Ended(n.self.ID) // as 3 s after the start: a node has no status from itself
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	n.groupList().catalog().awaitAppliedEverywhere(ctx, 1<<40)
	if ctx.Err() == nil {
		t.Error("the write returned before the node had applied it")
	}
}

// A policy may be created without waiting for a node that is cut off.
func TestTheCatalogOfANodeWithoutContactIsNotCurrent(t *testing.T) {
	c := startCluster(t, 3)
	c.close(0)
	c.close(1)
	testutil.Eventually(t, "the node knows that its catalog may be outdated", func() bool { return !c.nodes[2].CatalogCurrent() })
	for i := range 2 {
		c.nodes[i] = c.open(c.config(i), c.listen(i))
	}
	testutil.Eventually(t, "the node has checked its catalog again", c.nodes[2].CatalogCurrent)
}

// A new leader may have yet to apply policies of the last one.
func TestOnlyALeaderThatServesMakesTheCatalogCurrent(t *testing.T) {
	c := startCluster(t, 3)
	testutil.Eventually(t, "no node trusts its catalog", func() bool {
		for _, n := range c.nodes { // every time, because there may be a new leader
			n.groupList()[0].leading.Store(false)
		}
		return !slices.ContainsFunc(c.nodes, (*Node).CatalogCurrent)
	})
}

// withoutCalls is a connection that refuses to call another node.
type withoutCalls struct{ net.Conn }

func (c withoutCalls) Write(b []byte) (int, error) {
	if b[0] == 'C' { // see package mesh
		return 0, errors.New("no calls in this test")
	}
	return c.Conn.Write(b)
}

// The leader's own messages may have waited while the node was frozen.
func TestOnlyAnAnswerOfTheLeaderMakesTheCatalogCurrent(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.nodes[0].groupList()[0].Leader()
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.self.ID != leader })
	c.close(at)
	cfg := c.config(at)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return withoutCalls{conn}, err
	}
	c.nodes[at] = c.open(cfg, c.listen(at))
	testutil.Eventually(t, "the node follows the leader", func() bool {
		g := c.nodes[at].groupList()[0]
		return g.Leader() != "" && g.Raft.AppliedIndex() > 0
	})
	for _, n := range c.nodes {
		if n != c.nodes[at] {
			if _, err := n.peers.Ask(t.Context(), c.nodes[at].self); err != nil {
				t.Error(err)
			}
		}
	}
	if c.nodes[at].CatalogCurrent() {
		t.Error("the node trusts a message that it did not ask for")
	}
}

func TestAnInvalidCatalogWriteReturnsItsProblem(t *testing.T) {
	c := startCluster(t, 1)
	_, err := c.nodes[0].ChangeCatalog(request(t), catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "on"}}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.InvalidRequest || !strings.HasPrefix(p.Detail, "enforcement: ") {
		t.Fatalf("%v", err)
	}
}

func TestACallerWithLittleTimeStillLearnsThatNothingWasApplied(t *testing.T) {
	c := startCluster(t, 3)
	for i := range c.nodes[1:] {
		c.close(i + 1)
	}
	testutil.Eventually(t, "the last node knows no leader", func() bool { return c.nodes[0].groupList()[0].Leader() == "" })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := c.nodes[0].ChangeCatalog(ctx, catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "off"}}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.NoLeader || p.Outcome != api.NotApplied || ctx.Err() != nil {
		t.Errorf("%v; %v", err, ctx.Err())
	}
}

func TestBucketsSurviveADrainAndARestartOfAllNodes(t *testing.T) {
	c := startCluster(t, 3)
	at, leader := c.leader(1)
	for range 4 {
		c.mustTake(1)
	}
	testutil.Eventually(t, "the leader is drained", func() bool { return leader.Drain(request(t)) == nil })
	for _, g := range leader.groupList() {
		if g.Leader() == leader.self.ID {
			t.Errorf("the drained node still leads %s", g)
		}
	}
	c.close(at)
	if res := c.mustTake(1); res.Limits[0].Remaining != 5 {
		t.Fatalf("after the transfer %d are left, want 5", res.Limits[0].Remaining)
	}
	for i := range c.nodes {
		c.close(i)
	}
	for i := range c.nodes {
		cfg := c.config(i) // without --bootstrap-expect and --join
		cfg.NodeID = ""
		c.nodes[i] = c.open(cfg, c.listen(i))
	}
	c.ready()
	if res := c.mustTake(1); res.Limits[0].Remaining != 4 {
		t.Fatalf("after the restart of all %d are left, want 4", res.Limits[0].Remaining)
	}
}

func TestTheLastNodeThatCanLeadDoesNotStandDown(t *testing.T) {
	c := startCluster(t, 3)
	for _, n := range c.nodes[:2] {
		testutil.Eventually(t, "a node stands down", func() bool { return n.StandDown(request(t)) == nil })
	}
	for _, n := range c.nodes[:2] {
		for _, g := range n.groupList() {
			if g.Leader() == n.self.ID {
				t.Errorf("%s leads %s after it stood down", n.NodeID(), g)
			}
		}
	}
	last := c.nodes[2]
	testutil.Eventually(t, "the last one knows that the others have stood down", func() bool {
		return !last.peers.CanLead(c.nodes[0].self.ID) && !last.peers.CanLead(c.nodes[1].self.ID)
	})
	err := last.StandDown(request(t))
	if p := api.AsProblem(err); err == nil || p.Code != api.Conflict {
		t.Fatalf("the last one stood down: %v", err)
	}
	if last.draining.Load() > 0 {
		t.Error("the last one is draining after it was refused")
	}
	c.mustTake(1)
}

// withoutTransfers is a connection that refuses to ask another node to take over a leadership.
type withoutTransfers struct{ net.Conn }

func (c withoutTransfers) Write(b []byte) (int, error) {
	if b[0] == 3 { // rpcTimeoutNow in the Raft library
		return 0, errors.New("no transfers in this test")
	}
	return c.Conn.Write(b)
}

func TestANodeDoesNotDrainForeverAfterFailedTransfers(t *testing.T) {
	c := &testCluster{t: t, dir: t.TempDir(), dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return withoutTransfers{conn}, err
	}}
	c.start(3, joinAll)
	_, leader := c.leader(1)
	ctx := request(t)
	if err := leader.Drain(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %v; want an error at once, because no transfer is possible", err)
	}
}

func TestADrainedNodeThatIsElectedHandsOverAgain(t *testing.T) {
	c := startCluster(t, 3)
	_, drained := c.leader(1)
	testutil.Eventually(t, "a node stands down", func() bool { return drained.StandDown(request(t)) == nil })
	term := uint64(0)
	testutil.Eventually(t, "it is elected", func() bool {
		_, leader := c.leader(1)
		g := leader.groupList()[1]
		term = g.Raft.CurrentTerm()
		return leader != drained && replica.Await(request(t), g.Raft.LeadershipTransferToServer(raft.ServerID(drained.self.ID), raft.ServerAddress(drained.cfg.RaftAdvertise))) == nil
	})
	testutil.Eventually(t, "another one leads again", func() bool {
		_, leader := c.leader(1)
		return leader != drained && leader.groupList()[1].Raft.CurrentTerm() > term+1
	})
	c.mustTake(1)
}

func TestTheOnlyNodeServesUntilItIsClosed(t *testing.T) {
	c := startCluster(t, 1)
	if err := c.nodes[0].Drain(request(t)); err != nil {
		t.Error(err)
	}
	c.mustTake(1)
}

func TestANewNodeGetsAVoteInEveryGroup(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	l := c.listen(3)
	cfg := c.config(3)
	cfg.Join = c.addrs[:1]
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "the fourth node votes in every group", func() bool {
		groups := c.nodes[3].groupList()
		for _, g := range groups {
			if len(g.Voters()) != 4 {
				return false
			}
		}
		return groups != nil
	})
	if got := c.nodes[3].Cluster().Nodes; len(got) != 4 {
		t.Errorf("the cluster lists %d nodes, want 4", len(got))
	}
}

func TestANodeCanJoinThroughOneThatHasJustJoined(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	cluster := c.nodes[0].Cluster().ClusterID
	members := c.nodes[0].groupList()[0].members()
	for i := range 3 {
		c.close(i)
	}
	// The fourth node is in the cluster, but no leader has added it yet.
	fourth := c.listen(3)
	cfg := c.config(3)
	d, err := disk.Open(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	id := disk.Identity{NodeID: disk.ID(cfg.NodeID), ClusterID: cluster, Shards: 2, Members: members}
	if err := errors.Join(disk.WriteIdentity(d, id), d.Close()); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, c.open(cfg, fourth))
	fifth := c.listen(4)
	cfg = c.config(4)
	cfg.Join = c.addrs[3:4]
	c.nodes = append(c.nodes, c.open(cfg, fifth))
	testutil.Eventually(t, "the fifth node has to wait", func() bool {
		return strings.Contains(c.nodes[4].Cluster().NoCluster, "has just joined and does not know the members yet")
	})
	for i := range 3 {
		c.nodes[i] = c.open(c.config(i), c.listen(i))
	}
	testutil.Eventually(t, "both vote in every group", func() bool {
		for _, n := range c.nodes[3:] {
			groups := n.groupList()
			for _, g := range groups {
				if len(g.Voters()) != 5 {
					return false
				}
			}
			if groups == nil {
				return false
			}
		}
		return true
	})
}

func TestANewNodeWithTheAddressOfAMemberWaitsForItsRemoval(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(2)
	cfg := c.config(2)
	cfg.NodeID, cfg.DataDir, cfg.Join = "n4", filepath.Join(c.dir, "3"), c.addrs
	l := c.listen(2)
	c.addrs = append(c.addrs, c.addrs[2])
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "it has to wait", func() bool {
		return strings.Contains(c.nodes[3].Cluster().NoCluster, "is the raft address of its member n3")
	})
	c.mustTake(1)
	if _, ok := c.nodes[0].groupList()[0].memberNamed("n4"); ok {
		t.Error("it joined before the removal")
	}
	insist(t, func() error { return c.nodes[0].RemoveMember(request(t), "n3") })
	testutil.Eventually(t, "it votes in every group", func() bool {
		groups := c.nodes[3].groupList()
		for _, g := range groups {
			if len(g.Voters()) != 3 || !g.Has(c.nodes[3].self.ID) {
				return false
			}
		}
		return groups != nil
	})
	c.mustTake(1)
}

// n2 moves to the old address of n3 while n1 is down.
func TestANodeRefusesCallsForAnotherNodeAtItsOldAddress(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(0)
	move := func(i int, l net.Listener) {
		c.close(i)
		c.addrs[i] = l.Addr().String()
		c.nodes[i] = c.open(c.config(i), l)
		c.ready()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	left := c.addrs[2]
	move(2, l)
	if l, err = net.Listen("tcp", left); err != nil {
		t.Fatal(err)
	}
	move(1, l)
	c.nodes[0] = c.open(c.config(0), c.listen(0))
	var refused *mesh.RefusedError
	if _, err := c.nodes[0].peers.Ask(t.Context(), Member{ID: c.ids[2], Raft: left}); !errors.As(err, &refused) || !strings.Contains(err.Error(), "is "+string(c.ids[1])+", not "+string(c.ids[2])) {
		t.Errorf("at the address that n3 has left: %v", err)
	}
	testutil.Eventually(t, "n1 knows the new addresses", func() bool {
		two, ok := c.nodes[0].peers.Status(c.ids[1])
		three, ok2 := c.nodes[0].peers.Status(c.ids[2])
		return ok && ok2 && two.Raft == c.addrs[1] && three.Raft == c.addrs[2]
	})
	c.ready()
	c.mustTake(1)
}

func TestOpenExplainsProblemsOfTheDataDirectory(t *testing.T) {
	c := &testCluster{t: t, dir: t.TempDir()}
	l := c.listen(0)
	cfg := c.config(0)
	unconfigured := cfg // without --bootstrap-expect and --join
	cfg.BootstrapExpect = 1
	c.nodes = []*Node{c.open(cfg, l)}
	<-c.nodes[0].Formed()

	try := func(cfg Config, want string) {
		t.Helper()
		other, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg.Listener = other
		n, err := Open(cfg)
		if err == nil {
			n.Close()
			t.Fatalf("it started; want %q", want)
		}
		if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("it said %q; want one line with %q", err, want)
		}
		if _, err := other.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the listener was left open: %v", err)
		}
	}
	try(cfg, "in use by another process")
	unconfigured.DataDir = t.TempDir()
	try(unconfigured, "is not in a cluster yet")
	c.close(0)
	renamed := cfg
	renamed.NodeID = "n2"
	try(renamed, "belongs to node n1, but --node-id is n2; use --node-id n1 or an empty directory")

	file := filepath.Join(cfg.DataDir, "node.json")
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	write := func(s string) {
		if err := os.WriteFile(file, []byte(s), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(strings.Replace(string(b), `"format": 4`, `"format": 2`, 1))
	try(cfg, "has format 2, but this version of rlstore uses format 4")
	for _, torn := range []string{
		string(b[:len(b)/2]),
		`{"format": 4}`,
		strings.Replace(string(b), `"node_id": "n1`, `"node_id": "n2`, 1),
	} {
		write(torn)
		try(cfg, "node.json is damaged")
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	try(cfg, "no node.json")
	write(string(b))
	if err := os.Remove(filepath.Join(cfg.DataDir, "groups", "001", "votes.db")); err != nil {
		t.Fatal(err)
	}
	try(cfg, "votes.db is missing")
}
