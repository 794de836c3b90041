package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestANewNodeSaysWhichAddressesDoNotAnswer(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	dial := func(_ context.Context, addr string) (net.Conn, error) {
		switch addr {
		case "c:1":
			return nil, syscall.EHOSTUNREACH
		case "d:1":
			return net.Dial("tcp", web.Listener.Addr().String())
		}
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	n := newCluster(t).open(0, founding(4), joining("d:1", "c:1", "b:1", "a:1"), func(cfg *Config) { cfg.Dial = dial })
	testutil.Eventually(t, "the node has tried all addresses", func() bool { return n.Cluster().NoCluster != "" })
	const want = "found only 1 of 4 nodes; can't reach a:1 (connection refused), b:1 (connection refused), " +
		"c:1 (no route to host), " +
		"d:1 (it speaks HTTP, so this is the wrong port; use the raft port, by default 9101). " +
		"Start the missing nodes, or correct --join"
	testutil.Equal(t, "the reason", n.Cluster().NoCluster, want)
}

// Only n2 lists the old node, and n1 is the coordinator.
func TestNewNodesWaitForAnAddressThatMayHideACluster(t *testing.T) {
	t.Parallel()
	old := startCluster(t, 1)
	var hangs atomic.Bool
	hangs.Store(true)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer silent.Close()
	c := newCluster(t, founding(2), func(cfg *Config) {
		cfg.Name = "new-" + cfg.Name
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == old.addrs[0] && hangs.Load() {
				addr = silent.Addr().String()
			}
			return mesh.DialTCP(ctx, addr)
		}
	})
	c.open(0, joining(c.addrs[1]))
	c.open(1, joining(c.addrs[0], old.addrs[0]))
	for _, n := range c.nodes {
		testutil.Eventually(t, n.Name()+" says why it waits", func() bool {
			return strings.Contains(n.Cluster().NoCluster,
				"new-n2 won't start a new cluster, because it can't reach "+old.addrs[0]+" (it did not respond in time)")
		})
	}
	hangs.Store(false)
	silent.Close()
	for _, n := range c.nodes {
		testutil.Eventually(t, n.Name()+" joins the old cluster", func() bool {
			return n.Cluster().ClusterID == old.nodes[0].Cluster().ClusterID
		})
	}
}

// The disk is full after the library has written term 1 of a new group, and before the entry
// with the members.
func TestANodeStartsAfterAnInterruptedStartOfItsCluster(t *testing.T) {
	t.Parallel()
	c, fatal := newCluster(t), make(chan error, 1)
	c.open(0, founding(1), fatalTo(fatal), hookedDisk{beforeStore: func() error { return syscall.ENOSPC }}.use)
	if err := <-fatal; !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	c.close(0)
	c.open(0)
	c.awaitReady()
	c.mustTake(1)
}

func TestANodeWhoseOwnPlanWasTooLateJoinsTheOthers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	writeNodeFile(t, c.dataDir(1), disk.NodeState{MemberID: "n2", Plan: &member.Plan{
		ClusterID: member.NewClusterID(), Shards: 2,
		Members: []member.Member{{ID: "n2", Raft: c.addrs[1]}, {ID: "n9", Raft: "127.0.0.1:1"}},
	}})
	c.open(1, joining(c.addrs[0]))
	c.awaitVoters(1, "n1, n2")
}

func TestNodesFindEachOtherThroughASharedJoinAddress(t *testing.T) {
	t.Parallel()
	for name, joins := range map[string][]int{ // by node: the index of the one in its --join
		"all join the last":   {2, 2, 2},
		"all join the first":  {0, 0, 0},
		"each joins the next": {1, 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, founding(3))
			for i, other := range joins {
				c.open(i, joining(c.addrs[other]))
			}
			for i := range joins {
				c.awaitVoters(i, "n1, n2, n3")
			}
		})
	}
}

func TestANodeThatOnlyJoinsDoesNotBlockANewCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.open(0, joining(c.addrs[1:3]...)) // its node ID comes first
	c.open(1, founding(2), joining(c.addrs[:3]...))
	c.open(2, founding(2), joining(c.addrs[:3]...))
	c.awaitVoters(0, "n1, n2, n3")
}

func TestANodeStopsIfJoinLeadsToTwoClusters(t *testing.T) {
	t.Parallel()
	a, b, fatal := startCluster(t, 1), startCluster(t, 1), make(chan error, 1)
	a.open(1, joining(a.addrs[0], b.addrs[0]), fatalTo(fatal))
	testutil.Eventually(t, "the node stops", func() bool { return len(fatal) > 0 })
	if err := <-fatal; !strings.Contains(err.Error(), "two clusters") {
		t.Error(err)
	}
}

func TestNodesThatEachExpectOneNodeStartOnlyOneCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, founding(1))
	both := joining(c.addrs[:2]...)
	second := c.open(0, both, func(cfg *Config) { cfg.Name = "z" }) // the other node's ID sorts first
	testutil.Eventually(t, "it waits for the other node", func() bool {
		return strings.Contains(second.Cluster().NoCluster, "--join lists other nodes")
	})
	first := c.open(1, both)
	testutil.Eventually(t, "they are in one cluster", func() bool {
		id := first.Cluster().ClusterID
		return id != "" && id == second.Cluster().ClusterID
	})
}

// The last node has a copy of the first one's --bootstrap-expect 1, and lists only the second, which is still joining.
func TestANodeThatExpectsOneNodeWaitsForTheClusterThatItsPeerIsJoining(t *testing.T) {
	t.Parallel()
	for _, expect := range []int{0, 1} {
		t.Run(fmt.Sprint("the peer expects ", expect), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 1)
			id := c.nodes[0].Cluster().ClusterID
			c.close(0)
			c.open(1, founding(expect), joining(c.addrs[0]))
			last := c.open(2, founding(1), joining(c.addrs[1]), func(cfg *Config) { cfg.Name = "a" }) // it would coordinate
			testutil.Eventually(t, "it waits for the first node", func() bool {
				if last.Cluster().ClusterID != "" {
					t.Fatal("it has started a second cluster")
				}
				return strings.Contains(last.Cluster().NoCluster, "can't reach "+c.addrs[0])
			})
			c.open(0)
			testutil.Eventually(t, "it joins", func() bool { return last.Cluster().ClusterID == id })
		})
	}
}

func TestANodeWhoseIDIsInUseInAClusterSaysWhatToDo(t *testing.T) {
	t.Parallel()
	old, c := startCluster(t, 1), newCluster(t, founding(3))
	fatal := make(chan error, 1)
	c.open(0, joining(old.addrs[0]), fatalTo(fatal))
	testutil.Eventually(t, "the new node stops", func() bool { return len(fatal) > 0 })
	testutil.Contains(t, "the error", (<-fatal).Error(), "run 'rlstore cluster replace n1'")
}
