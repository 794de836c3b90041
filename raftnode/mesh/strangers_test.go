//go:build check

package mesh

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// macOS has no second loopback address by default.
func TestStrangersCannotInterruptAHandshake(t *testing.T) {
	p := newTestPort(t, 1, func(p *Port) { p.handshakeTimeout = time.Hour })
	node, err := net.Dial("tcp", p.addr)
	testutil.Must(t, err)
	defer node.Close()
	good := hello{protocol: protocolCalls, From: Identity{ClusterID: "c1", MemberID: "n1"}}.encode()
	node.Write(good[:5])
	testutil.Eventually(t, "the port has accepted it", func() bool { return len(p.openConns()) == 1 })

	elsewhere := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range 2 * maxHandshakes {
		conn, err := elsewhere.Dial("tcp", p.addr)
		if err != nil {
			testutil.SkipOrFail(t, "this needs another loopback address: %v", err)
		}
		defer conn.Close()
	}
	testutil.Eventually(t, "most strangers are gone", func() bool {
		return strings.Contains(p.logged(), "closed") && len(p.openConns()) == maxHandshakes
	})
	node.Write(good[5:])
	if err := readAnswer(node); err != nil {
		t.Errorf("the node %v", err)
	}
}
