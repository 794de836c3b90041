//go:build check

package proxies

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAProxyReachesAClusterWithItsOwnName(t *testing.T) {
	c := startNamedCluster(t, "rlstore-limits")
	// Each text is in the user's files, or in the environment.
	edits := map[string][]string{
		"caddy": {"tls_server_name node.rlstore", "tls_server_name node.rlstore-limits"},
	}
	for _, prog := range programs {
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			prog.edits, prog.env = edits[prog.name], []string{"RLSTORE_TLS_NAME=node.rlstore-limits"}
			p := startProxy(t, c, prog)
			setLimit(t, c, p, 2)
			testutil.Equal(t, "the statuses", newUser(p).Statuses(request{}, 3), "[200 200 429]")
		})
	}
}
