package raftnode

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestFollowersElectSoonerIfTheLeadersProcessHasEnded(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	defer log.Close()
	c := startCluster(t, 3, slowElections, func(cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	gone := c.awaitPreferredLeader(1).self.ID
	testutil.Must(t, c.nodes[1].port.Close()) // like a kill, this closes the port and all connections at once
	followers := []int{0, 2}
	for _, i := range followers {
		testutil.Eventually(t, "a follower halves its timeouts", func() bool {
			return hasTimeouts(c.nodes[i].groups.All()[1], slowTimeout/2)
		})
		c.nodes[i].onDisconnect(t.Context(), string(gone)) // another connection
	}
	c.close(1)
	c.mustTake(1)
	for _, i := range followers {
		c.awaitGroups(i, "the normal timeouts are back", func(g *group.Group) bool {
			return g.Replica.Leader() != "" && g.Replica.Leader() != gone && hasTimeouts(g, slowTimeout)
		})
		line := fmt.Sprintf(`process has exited" node=n%d shard=1`, i+1)
		testutil.Equal(t, "how often the log says "+line, strings.Count(testutil.ReadFile(t, log.Name()), line), 1)
	}
}

func TestAPeerCountsAsDeadOnlyIfItsPortIsClosed(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", process.FreeAddr())
	testutil.Must(t, err)
	tracker := peers.New(peers.Config{Members: []member.Member{{ID: "b", Raft: l.Addr().String()}}})
	n := &Node{cfg: Config{Dial: mesh.DialTCP}, peers: tracker, groups: group.New(group.Config{})}
	n.onDisconnect(t.Context(), "b")
	if n.peers.IsSilent("b") {
		t.Error("a peer with an open port counts as silent")
	}
	l.Close()
	n.onDisconnect(t.Context(), "b")
	if !n.peers.IsSilent("b") {
		t.Error("a peer with a closed port does not count as silent")
	}
}

func TestFollowersSendNoTakesToASilentLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, slowElections)
	silent, n := c.awaitPreferredLeader(1), c.nodes[0]
	g := n.groups.All()[1]
	testutil.Eventually(t, "the follower hears from its leader", func() bool {
		return n.groups.Leader(1).MemberID == string(silent.self.ID)
	})
	testutil.Must(t, silent.groups.All()[1].Replica.Close()) // its port stays open
	testutil.Eventually(t, "the follower misses its leader", func() bool {
		return time.Since(g.Replica.LastContact()) > slowTimeout || g.Replica.Leader() != silent.self.ID
	})
	if n.groups.Leader(1).MemberID == string(silent.self.ID) {
		t.Errorf("takes still go to %s", silent.Name())
	}
}
