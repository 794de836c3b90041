package clustertest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// A node restarts on other ports. The other nodes and the Go client find it.
func TestANodeWithNewAddressesIsFound(t *testing.T) {
	c := sharedCluster(t)
	c.waitBalanced(t)
	p := c.putHundredTokens(t, "moved")
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("moved")
	for _, key := range keys {
		h.mustTake(t, cl, p.Name, key, 1)
	}
	moved := c.nodes[1]
	moved.kill(t)
	moved.changePorts()
	moved.start(t)
	moved.waitReady(t)
	eventually(t, "all nodes know its new addresses", func() error {
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			for _, m := range s.Nodes {
				if m.ID == moved.ID && (m.HTTP != moved.URL() || m.Raft != moved.Raft || !m.Reachable) {
					return fmt.Errorf("%s says %+v", n.ID, m)
				}
			}
		}
		return nil
	})
	c.waitBalanced(t) // so that it leads a shard again
	for _, key := range keys {
		h.mustTake(t, cl, p.Name, key, 119)
		c.checkSpent(t, h, p, key, 100)
	}
}

// A copy of a running node's directory starts on other ports. It must stop, because two disks must
// not confirm entries as one voter.
func TestACopyOfARunningNodeIsRefused(t *testing.T) {
	c := sharedCluster(t)
	p := c.putHundredTokens(t, "copied")
	original := c.nodes[1]
	original.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10))})
	root := newDir(t)
	twin := newNode(root, original.ID)
	t.Cleanup(twin.killIfRunning)
	original.freeze(t) // so that the copy is consistent
	err := os.CopyFS(twin.Dir, os.DirFS(original.Dir))
	original.thaw(t)
	if err != nil {
		t.Fatal(err)
	}
	original.waitReady(t)

	n1, n3 := c.nodes[0], c.nodes[2]
	from1, from3 := n1.Log.Size(), n3.Log.Size()
	twin.start(t)
	if code := twin.waitExit(t); code != 1 {
		t.Errorf("the node ended with exit code %d, want 1", code)
	}
	checkOneLineError(t, twin.Log.Since(0),
		"two processes are running as node n2", "is responding at "+original.Raft, "empty data directory")
	// The copy may exit before it has contacted both nodes.
	log := n1.Log.Since(from1) + n3.Log.Since(from3)
	if n := strings.Count(log, "two processes are running"); n < 1 || n > 2 || strings.Contains(log, "a peer has new addresses") {
		t.Errorf("want one or two reports of the copy and no address change, but the other nodes logged:\n%s", log)
	}
	s, err := n1.status()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range s.Nodes {
		if m.ID == original.ID && (m.HTTP != original.URL() || m.Raft != original.Raft || !m.Reachable) {
			t.Errorf("n1 reports %+v, want the original node at its old addresses", m)
		}
	}
	if d := original.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k"}); d.Remaining != 89 {
		t.Errorf("%d tokens left, want 89", d.Remaining)
	}
}

// A node that lost its disk has also lost its votes, so it must not vote again as the same member.
func TestAWipedNodeWaitsUntilItIsReplaced(t *testing.T) {
	c := sharedCluster(t)
	p := c.putHundredTokens(t, "wiped")
	wiped := c.nodes[2]
	for i, n := range c.nodes {
		n.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10 + i))})
	}
	wiped.kill(t)
	mustRename(t, wiped.Dir, wiped.Dir+".aside")
	from := wiped.Log.Size()
	wiped.start(t)
	wiped.waitForLog(t, from, "rlstore cluster replace n3")
	wiped.kill(t)
	if s := c.nodes[0].mustPeek(t, p.Name, "k"); s.Remaining != 67 {
		t.Errorf("%d tokens left, want 67", s.Remaining)
	}

	// With its old directory, it can start again.
	if err := os.RemoveAll(wiped.Dir); err != nil {
		t.Fatal(err)
	}
	mustRename(t, wiped.Dir+".aside", wiped.Dir)
	wiped.start(t)
	wiped.waitReady(t)
	if s := wiped.mustPeek(t, p.Name, "k"); s.Remaining != 67 {
		t.Errorf("%d tokens left, want 67", s.Remaining)
	}
}
