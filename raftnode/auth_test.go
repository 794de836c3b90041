package raftnode

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
)

// The other nodes are down, so the restarted one can't learn the current catalog.
func TestARestartedNodeStillRequiresTokens(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	n := c.nodes[0]
	if n.AuthEnabled() {
		t.Fatal("a new cluster requires tokens")
	}
	enableAuth(t, n)
	c.closeAll()
	n = c.open(c.config(0), c.listen(0))
	if n.Catalog().Auth || !n.AuthEnabled() {
		t.Errorf("auth is %v in the catalog and %v on the node, want false and true", n.Catalog().Auth, n.AuthEnabled())
	}
	n.Close()
}

func TestANodeWithARootTokenEnablesAuthEverywhere(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(0)
	cfg := c.config(0)
	cfg.RootTokenFingerprint = "0a"
	c.nodes[0] = c.open(cfg, c.listen(0))
	for _, n := range c.nodes {
		testutil.Eventually(t, "it requires tokens", n.AuthEnabled)
	}
	off := catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{}}
	for _, n := range c.nodes {
		testutil.Eventually(t, "disabling auth is refused", func() bool {
			_, err := n.ChangeCatalog(t.Context(), off, false)
			return api.AsProblem(err).Code == api.Conflict
		})
	}
	testutil.Eventually(t, "it warns that another node has no root token", func() bool {
		return slices.ContainsFunc(c.nodes[0].Cluster().Nodes, func(n api.ClusterNode) bool {
			return n.ID != c.nodes[0].Name() && slices.ContainsFunc(n.Warnings, func(w string) bool {
				return strings.Contains(w, "--root-token-file")
			})
		})
	})
}

// The catalog catches up while AuthEnabled is running.
func TestAuthStaysEnabledWhileTheCatalogCatchesUp(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.nodes[0]
	enableAuth(t, n)
	c.closeAll()
	var current bytes.Buffer
	if _, err := n.catalog.Capture().WriteTo(&current); err != nil {
		t.Fatal(err)
	}
	n.groups().catalog.serving.Store(true) // any initialized catalog now counts as current
	for range 50 {
		n.catalog = catalogfsm.New()
		restored := make(chan error, 1)
		go func() { restored <- n.catalog.LoadSnapshot(bytes.NewReader(current.Bytes())) }()
		for len(restored) == 0 {
			if !n.AuthEnabled() {
				t.Fatal("auth was disabled for a moment")
			}
		}
		if err := <-restored; err != nil {
			t.Fatal(err)
		}
	}
}

// enableAuth enables auth, and waits until n has saved that.
func enableAuth(t *testing.T, n *Node) {
	t.Helper()
	if _, err := n.ChangeCatalog(t.Context(), catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}, false); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, "the setting is saved in node.json", func() bool { return n.identity.Get().Auth })
}
