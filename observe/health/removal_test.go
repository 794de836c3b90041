package health

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARemovalWarnsIfTheClusterCanLoseLess(t *testing.T) {
	const noZone = "without n4, the cluster can no longer lose a zone"
	for _, tt := range []struct {
		zones, factor string
		down          bool // n4, which is removed
		want          string
	}{
		{zones: "aabc", factor: "3", want: noZone},
		{zones: "aabc", factor: "3", down: true, want: noZone},
		{zones: "abca", factor: "3"},
		{zones: "aabbc", factor: "3"},
		{zones: "aabbcc", factor: "3"},
		{zones: "aabb", factor: "3"},
		{zones: "     ", factor: "3"},
		{zones: "     ", factor: "5", want: "without n4, the cluster can lose only 1 node instead of 2"},
		{zones: "aabbc", want: "without n4, the cluster can lose only 1 node instead of 2\n" + noZone},
		{zones: "    "},
	} {
		c := placedCluster(tt.zones)
		c.ReplicationFactor, c.Nodes[3].Reachable = tt.factor, !tt.down
		testutil.Equal(t, tt.zones+" with factor "+tt.factor, strings.Join(RemovalWarnings(c, "n4"), "\n"), tt.want)
	}
}
