package guard

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRejectedCallersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(&testNode{}, nil)
		r := g.rejections
		for i := range 2 * maxRejections {
			r.add(&Identity{Address: fmt.Sprint(i), rejectReason: "no token", guard: g})
		}
		if list := r.recent(); len(list) != maxRejections || list[0].Address != fmt.Sprint(2*maxRejections-1) {
			t.Errorf("got %d callers, starting with %+v; want the newest %d", len(list), list[0], maxRejections)
		}
		time.Sleep(rejectionRetention)
		testutil.Equal(t, "callers after an hour", len(r.recent()), 0)
	})
}

func TestANodeWarnsWhileItRejectsCallers(t *testing.T) {
	node := newTestNode(t)
	synctest.Test(t, func(t *testing.T) {
		g := New(node, nil)
		g.AdmitToken("", "192.0.2.1:1")
		node.authEnabled = true
		g.AdmitToken("rls_admin", "192.0.2.1:1")
		testutil.Equal(t, "warnings before a real rejection", len(g.Warnings()), 0)
		g.AdmitToken("rls_ofAnotherCluster", "192.0.2.1:1")
		time.Sleep(warningPeriod - time.Second)
		testutil.Equal(t, "warnings after a rejection", len(g.Warnings()), 1)
		time.Sleep(time.Second)
		testutil.Equal(t, "warnings a minute later", len(g.Warnings()), 0)
		g.AdmitToken("", "192.0.2.1:1")
		node.authEnabled = false
		testutil.Equal(t, "warnings once auth is off", len(g.Warnings()), 0)
	})
}
