//go:build check

package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// An edge that took the window for a token bucket would promise a token in six minutes, and then allow it.
func TestAnOlderEdgeKeepsAFirstUseWindow(t *testing.T) {
	forEach(t, releasesFrom("0.9.0"), func(t *testing.T, old *version) {
		nodes := startCluster(t, current, 1)
		_, err := newClient(t, nodes.URLs()).PutPolicy(t.Context(), api.Policy{
			Name: "p", OnUnavailable: api.FailLocal,
			Limits: []api.Limit{{Algorithm: api.AlgorithmFirstUseWindow, Rate: 50, Per: api.Duration(5 * time.Hour)}},
		})
		testutil.Must(t, err)
		edge := send.HTTP{Client: process.HTTPClient, Addr: process.FreeAddr(), Timeout: time.Minute}
		startProgram(t, old.binary(t), "edge", "--http-addr="+edge.Addr, "--endpoints="+nodes[0].URL())
		var d api.Decision
		take := func() error {
			return edge.Call(t.Context(), "POST", "/v1/take", api.TakeRequest{Policy: "p", Key: "k"}, &d)
		}
		testutil.Eventually(t, "the store decides a take", func() bool { return take() == nil && d.Source == api.SourceStore })
		nodes.Kill()
		for left := d.Remaining; left >= 0; left-- {
			testutil.Must(t, take())
			testutil.Equal(t, fmt.Sprint("the verdict with ", left, " left"), d.Allowed, left > 0)
		}
		testutil.Between(t, "the wait", time.Duration(d.RetryAfterMS)*time.Millisecond, 4*time.Hour, 5*time.Hour)
	})
}
