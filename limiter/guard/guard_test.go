package guard

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/memnode"
)

// testNode knows one token, "rls_admin". Package httpapi tests all roles against all routes.
type testNode struct {
	*memnode.Node
	authEnabled bool
	replaying   bool
	stale       error // of FreshCatalog
}

func newTestNode(t *testing.T) *testNode {
	node, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	hash := access.Hash("rls_admin")
	token := catalogfsm.Token{Hash: hash[:], Token: api.Token{Name: "admin", Role: api.RoleAdmin}}
	_, err = node.Change(catalogfsm.Command{PutToken: &catalogfsm.PutToken{Token: token}})
	testutil.Must(t, err)
	return &testNode{Node: node}
}

func (n *testNode) CatalogUsable() bool                     { return !n.replaying }
func (n *testNode) AuthEnabled() bool                       { return n.authEnabled }
func (n *testNode) FreshCatalog() (*catalogfsm.View, error) { return n.CatalogView(), n.stale }

// codeOf returns the problem code of an error, or "" for nil.
func codeOf(err error) api.Code {
	if err == nil {
		return ""
	}
	return api.AsProblem(err).Code
}

func TestAStaleCatalogIsOnlyGoodForTakesWithKnownTokens(t *testing.T) {
	node := newTestNode(t)
	node.authEnabled, node.stale = true, api.NewProblem(api.NoLeader, "stale")
	for _, tc := range []struct {
		name, secret string
		role         api.Role
		want         api.Code
	}{
		{"takes keep working", "rls_admin", api.RoleTake, ""},
		{"the token may have been revoked", "rls_admin", api.RoleWrite, api.NoLeader},
		{"the root token can't be revoked", "rls_root", api.RoleWrite, ""},
		{"the token may be new", "rls_new", api.RoleTake, api.NoLeader},
		{"there is no token", "", api.RoleTake, api.Unauthorized},
	} {
		id, err := New(node, new(access.Hash("rls_root"))).AdmitToken(tc.secret, "192.0.2.1:1")
		if err == nil && id.AdmitRole(tc.role) != nil {
			err = id.AdmitRole(tc.role)
		}
		testutil.Equal(t, tc.name, codeOf(err), tc.want)
	}
}

// The request arrives while the node replays, and then waits for the catalog.
func TestAWaitingRequestNeedsATokenIfAuthWasEnabledWhileTheNodeWasDown(t *testing.T) {
	for _, tc := range []struct {
		secret      string
		authEnabled bool
		want        api.Code
	}{
		{"", false, ""},
		{"", true, api.Unauthorized},
		{"rls_revoked", true, api.Unauthorized},
		{"rls_admin", true, api.NoLeader}, // it was admitted under its address
	} {
		node := newTestNode(t)
		node.replaying, node.stale = true, api.NewProblem(api.NoLeader, "stale")
		id, err := New(node, nil).AdmitToken(tc.secret, "192.0.2.1:1")
		testutil.Must(t, err)
		node.replaying, node.stale, node.authEnabled = false, nil, tc.authEnabled
		var got api.Code
		if p := id.AdmitRole(api.RoleTake); p != nil {
			got = p.Code
		}
		testutil.Equal(t, "with the token "+tc.secret, got, tc.want)
	}
}
