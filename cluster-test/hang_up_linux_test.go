//go:build check

package clustertest

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Node.js and Python have sent those batches to another node, which may have decided them from memory.
func TestAThawedNodeDropsTheDisposableTakesOfCallersThatHaveLeft(t *testing.T) {
	c := sharedCluster(t)
	c.waitBalanced(t)
	n := c.nodes[0]
	policy := n.putMonthly(t, api.ModeSoft)
	n.mustServe(t, policy, 100)

	const failures = `rlstore_operations_failed_total{code="outcome-unknown"}`
	before := n.mustMetric(t, failures)
	n.freeze(t)
	var conns []*net.TCPConn
	for i := range 20 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(n.URL(), "http://"))
		testutil.Must(t, err)
		defer conn.Close()
		body := fmt.Sprintf(`{"requests":[{"policy":%q,"key":"k","request_id":"disposable:%d"}]}`, policy, i)
		fmt.Fprintf(conn, "POST /v1/take/batch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
			"Content-Length: %d\r\n\r\n%s", len(body), body)
		conns = append(conns, conn.(*net.TCPConn))
		testutil.Must(t, conns[i].CloseWrite()) // the node can't tell this from a close, and the test sees its answer
	}
	n.thaw(t)
	for _, conn := range conns {
		answer, err := io.ReadAll(conn)
		testutil.Must(t, err)
		testutil.Contains(t, "the answer", string(answer), "the connection was closed before the answer")
	}
	n.wantBilled(t, policy, 100)
	if failed := n.mustMetric(t, failures) - before; failed < 20 {
		t.Errorf("the node has counted %v failures, want at least 20", failed)
	}
}
