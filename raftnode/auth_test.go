package raftnode

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
)

// The other node is down, so the restarted one can't learn the current catalog.
func TestARestartedNodeStillRequiresTokens(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	if c.nodes[0].AuthEnabled() {
		t.Fatal("a new cluster requires tokens")
	}
	c.mustChange(catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}})
	testutil.Eventually(t, "the setting is saved in node.json", func() bool { return c.nodes[0].identity.Get().Auth })
	c.closeAll()
	if n := c.open(0); n.Catalog().Auth || !n.AuthEnabled() {
		t.Errorf("auth is %v in the catalog and %v on the node, want false and true", n.Catalog().Auth, n.AuthEnabled())
	}
}

func TestAuthStaysEnabledWhileTheCatalogCatchesUp(t *testing.T) {
	view := &catalogfsm.View{}
	catchUp := func() bool { view = &catalogfsm.View{Auth: true}; return true }
	if !needsTokens(true, catchUp, func() *catalogfsm.View { return view }) {
		t.Error("auth was disabled for a moment")
	}
}

func TestANodeWithARootTokenEnablesAuthEverywhere(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(0)
	c.open(0, func(cfg *Config) { cfg.RootTokenFingerprint = "0a" })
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
		return strings.Contains(fmt.Sprint(c.nodes[0].Cluster().Nodes[1].Warnings), "--root-token-file")
	})
}
