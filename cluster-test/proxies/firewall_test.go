//go:build check

package proxies

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// setUpFirewallHost gives a private network the addresses of a proxy and two other callers, for IPv4 and IPv6.
const setUpFirewallHost = `ip link set lo up
for address in 10.0.1.10 10.0.2.1 10.0.2.2 fd00:0:0:1::10 fd00:0:0:2::1 fd00:0:0:2::2; do ip addr add $address dev lo; done
nft list ruleset
`

func TestTheRunbooksFirewallCapsCallersButNotProxies(t *testing.T) {
	testutil.NeedProgram(t, "nft")
	if os.Getenv("RLSTORE_IN_NAMESPACE") == "" {
		unshare := []string{"--map-root-user", "--net", "sh", "-ec"}
		if out, err := exec.Command("unshare", append(unshare, setUpFirewallHost)...).CombinedOutput(); err != nil {
			testutil.SkipOrFail(t, "this needs nftables in a network namespace: %v: %s", err, out)
		}
		cmd := exec.Command("unshare", append(unshare, setUpFirewallHost+`exec "$0" -test.run "^$1$"`, os.Args[0], t.Name())...)
		cmd.Env = append(os.Environ(), "RLSTORE_IN_NAMESPACE=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}

	for range 2 { // applying it again replaces it
		nft := exec.Command("nft", "-f", "-")
		nft.Stdin = strings.NewReader(pageFile(t, "rlstore.nft"))
		if out, err := nft.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, port := range []string{"8101", "9101"} {
		l, err := net.Listen("tcp", ":"+port)
		testutil.Must(t, err)
		defer l.Close()
	}
	const limit, tries = 128, 300
	for _, ips := range []struct{ node, proxy, flooder, other string }{
		{"127.0.0.1", "10.0.1.10", "10.0.2.1", "10.0.2.2"},
		{"::1", "fd00:0:0:1::10", "fd00:0:0:2::1", "fd00:0:0:2::2"},
	} {
		api, raft := net.JoinHostPort(ips.node, "8101"), net.JoinHostPort(ips.node, "9101")
		testutil.Equal(t, "connections of "+ips.flooder, connect(t, ips.flooder, api, tries), limit)
		testutil.Equal(t, "connections of "+ips.other, connect(t, ips.other, api, limit), limit)
		testutil.Equal(t, "connections of "+ips.proxy, connect(t, ips.proxy, api, tries), tries)
		testutil.Equal(t, "connections of "+ips.node, connect(t, ips.node, api, tries), tries)
		testutil.Equal(t, "connections to the Raft port", connect(t, ips.flooder, raft, tries), tries)
	}
}

// connect returns how many of n connections succeed. They stay open until the test ends.
func connect(t *testing.T, from, to string, n int) (opened int) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	for range n {
		if conn, err := dialer.Dial("tcp", to); err == nil {
			t.Cleanup(func() { conn.Close() })
			opened++
		}
	}
	return opened
}
