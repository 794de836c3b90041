package raftnode

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestANewNodeSaysWhichAddressesDoNotAnswer(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	c := newCluster(t)
	l := c.listen(0)
	cfg := c.config(0)
	cfg.BootstrapExpect, cfg.Join = 4, []string{"d:1", "c:1", "b:1", "a:1"}
	cfg.Dial = func(_ context.Context, addr string) (net.Conn, error) {
		switch addr {
		case "c:1":
			return nil, errors.New("no route")
		case "d:1":
			return net.Dial("tcp", web.Listener.Addr().String())
		}
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	n := c.open(cfg, l)
	defer n.Close()
	testutil.Eventually(t, "the node has tried all addresses", func() bool { return n.Cluster().NoCluster != "" })
	want := regexp.MustCompile(`^waiting for 3 more nodes: a:1 and b:1 are refusing connections; d:1 is an HTTP port; ` +
		`use that node's raft port in --join, by default 9101; no response from c:1 \(.*no route\)\. Start them, or correct --join$`)
	if got := n.Cluster().NoCluster; !want.MatchString(got) {
		t.Errorf("got %q, want a match for %s", got, want)
	}
}

// fullDisk is a disk without space for entries of shard 1.
type fullDisk struct{ disk.Disk }

func (d fullDisk) OpenLog(group uint32, create bool) (disk.Log, error) {
	b, err := d.Disk.OpenLog(group, create)
	if err == nil && group == 1 {
		b = fullLog{b}
	}
	return b, err
}

type fullLog struct{ disk.Log }

func (fullLog) StoreLogs([]*raft.Log) error { return syscall.ENOSPC }

// The disk is full after the library has written term 1 of a new group, and before the entry
// with the members.
func TestANodeStartsAfterAnInterruptedStartOfItsCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	l := c.listen(0)
	fatal := make(chan error, 1)
	cfg := c.config(0)
	cfg.BootstrapExpect, cfg.OnFatal = 1, func(err error) { fatal <- err }
	cfg.OpenDisk = func() (disk.Disk, error) {
		d, err := disk.Open(cfg.DataDir)
		return fullDisk{d}, err
	}
	n := c.open(cfg, l)
	if err := <-fatal; !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	n.Close()
	c.nodes = []*Node{c.open(c.config(0), c.listen(0))}
	c.awaitReady()
	c.mustTake(1)
}

func TestANodeWhoseOwnPlanWasTooLateJoinsTheOthers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	l := c.listen(2)
	cfg := c.config(2)
	cfg.Join = c.addrs[:1]
	d, err := disk.Open(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	own := member.Plan{
		ClusterID: member.NewClusterID(),
		Shards:    2,
		Members:   []member.Member{{ID: member.ID(cfg.Name), Raft: cfg.RaftAdvertise}, {ID: "n9", Raft: "127.0.0.1:1"}},
	}
	testutil.Must(t, disk.Identity{NodeID: member.ID(cfg.Name), Bootstrap: &own}.Save(d))
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, c.open(cfg, l))
	c.awaitReady()
	if got, want := c.nodes[2].Cluster().ClusterID, c.nodes[0].Cluster().ClusterID; got != want {
		t.Errorf("it is in cluster %s, want %s", got, want)
	}
}

func TestNodesFindEachOtherThroughASharedJoinAddress(t *testing.T) {
	t.Parallel()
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
			t.Parallel()
			c := startJoined(t, 3, join)
			for _, n := range c.nodes {
				if got := len(n.Cluster().Nodes); got != 3 || n.Cluster().ClusterID != c.nodes[0].Catalog().ClusterID {
					t.Errorf("%s is in cluster %s with %d nodes, want n1's cluster with 3", n.Name(), n.Cluster().ClusterID, got)
				}
			}
		})
	}
}

func TestANodeStopsIfJoinLeadsToTwoClusters(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, 1), startCluster(t, 1)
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
	case <-time.After(20 * time.Second):
		t.Fatal("the node did not stop")
	}
}
