//go:build check

package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// setenv returns the edits that add a variable to haproxy.cfg.
func setenv(nameAndValue string) []string {
	return []string{"  lua-load", "  setenv " + nameAndValue + "\n  lua-load"}
}

func TestHAProxyServesConnectedUsersAtItsMaxconn(t *testing.T) {
	const maxconn, connected, limit = 100, 20, 15
	c, prog := startCluster(t), programNamed(t, "haproxy")
	prog.edits = []string{"  lua-load", fmt.Sprintf("  maxconn %d\n  nbthread 2\n  lua-load", maxconn)}
	p := startProxy(t, c, prog)
	setLimit(t, c, p, limit)

	u := newUser(p)
	var conns []net.Conn
	for range maxconn + 20 {
		conn, err := u.Dial()
		testutil.Must(t, err)
		defer conn.Close()
		conns = append(conns, conn)
	}
	statuses := func(u user, conns []net.Conn) string {
		for _, conn := range conns {
			io.WriteString(conn, u.Text(request{}))
		}
		counts := map[int]int{}
		for _, conn := range conns {
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			testutil.Must(t, err)
			io.Copy(io.Discard, res.Body)
			counts[res.StatusCode]++
		}
		return fmt.Sprint(counts)
	}
	testutil.Equal(t, "the statuses", statuses(u, conns[:connected]), "map[200:15 429:5]")

	for _, conn := range conns[connected : 2*connected] { // an abuser resets connections during their checks
		io.WriteString(conn, u.Text(request{}))
		conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
	testutil.Equal(t, "another visitor", statuses(u.WithKey("ann"), conns[:connected]), "map[200:15 429:5]")
}

func TestHAProxyLeavesASmallMaxconnToVisitors(t *testing.T) {
	c, prog := startCluster(t), programNamed(t, "haproxy")
	prog.edits = []string{"  lua-load", "  maxconn 16\n  nbthread 16\n  lua-load"}
	p := startProxy(t, c, prog)
	time.Sleep(500 * time.Millisecond) // for each thread to reserve its connections
	testutil.Equal(t, "the status", newUser(p).Send(request{}).Status, http.StatusOK)
}

func TestHAProxyNeedsNoResolvConfIfDNSIsOff(t *testing.T) {
	c, prog := startCluster(t), programNamed(t, "haproxy")
	// An unknown keyword is fatal at the same line as a missing /etc/resolv.conf.
	prog.edits = append(setenv("RLSTORE_DNS off"), "parse-resolv-conf", "missing-resolv-conf")
	p := startProxy(t, c, prog)
	setLimit(t, c, p, 2)
	testutil.Equal(t, "the statuses", newUser(p).Statuses(request{}, 3), "[200 200 429]")
}

func TestHAProxyForgetsARemovedVariableOnReload(t *testing.T) {
	c, prog := startCluster(t), programNamed(t, "haproxy")
	const line = "RLSTORE_CORS_ORIGIN https://app.example.com"
	prog.edits = setenv(line)
	prog.args = []string{"-W"} // as under systemd
	prog.env = []string{"PATH=" + os.Getenv("PATH")}
	p := startProxy(t, c, prog)
	preflight := request{Method: "OPTIONS", Headers: []string{"Access-Control-Request-Method: PUT"}}
	testutil.Equal(t, "a preflight", newUser(p).Send(preflight).Status, http.StatusNoContent)
	reloadWithout := func(text string) {
		config := replace(t, testutil.ReadFile(t, p.dir+"/haproxy.cfg"), "setenv "+text, "#")
		testutil.Must(t, os.WriteFile(p.dir+"/haproxy.cfg", []byte(config), 0o600))
		testutil.Must(t, p.proc.Signal(syscall.SIGUSR2))
	}

	newUser(p).Talk(request{Path: "/socket", Headers: socketHeaders}, func(*http.Response, *bufio.Reader, net.Conn) {
		reloadWithout(line)
		testutil.Eventually(t, "the application answers preflights", func() bool { return newUser(p).Send(preflight).Admitted() })
		time.Sleep(1500 * time.Millisecond) // the WebSocket outlasts the next ping on the reserved connections
	})
	testutil.Eventually(t, "the old worker exits", func() bool {
		return strings.Contains(testutil.ReadFile(t, p.dir+"/log"), "exited with code 0")
	})
	reloadWithout("RLSTORE_TLS_CA")
	testutil.Eventually(t, "checks fail without TLS", func() bool { return newUser(p).Send(request{}).Status == 503 })
}

// setUpNames gives a private network its own name server and a name that only /etc/hosts has.
const setUpNames = `ip link set lo up
echo "nameserver 127.0.0.1" >"$2/resolv.conf"
printf '127.0.0.1 localhost in-hosts\n' >"$2/hosts"
mount --bind "$2/resolv.conf" /etc/resolv.conf
mount --bind "$2/hosts" /etc/hosts
`

func TestHAProxyFollowsTheNamesOfNodes(t *testing.T) {
	prog := programNamed(t, "haproxy")
	if os.Getenv("RLSTORE_IN_NAMESPACE") == "" {
		inNamespace := func(command string) *exec.Cmd {
			return exec.Command("unshare", "--map-root-user", "--net", "--mount",
				"sh", "-ec", setUpNames+command, os.Args[0], t.Name(), t.TempDir())
		}
		if out, err := inNamespace("").CombinedOutput(); err != nil {
			testutil.SkipOrFail(t, "this needs network and mount namespaces: %v: %s", err, out)
		}
		cmd := inNamespace(`exec "$0" -test.run "^$1$"`)
		cmd.Env = append(os.Environ(), "RLSTORE_IN_NAMESPACE=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}

	var address atomic.Pointer[net.IP]
	address.Store(&net.IP{127, 0, 0, 1})
	startNameServer(t, "moving", &address)
	c := startCluster(t)
	port := portOf(c.addrs[0])
	startWith := func(name string) *proxy {
		named := *c
		named.addrs = []string{name + ":" + port, "missing.test:" + port, "missing.test:" + port}
		return startProxy(t, &named, prog)
	}
	inHosts := startWith("in-hosts")

	port = "8101"
	old := startRelayAt(t, "127.0.0.1:"+port, c.addrs[0], new(atomic.Int64))
	p := startWith("moving.test")
	old.close()
	testutil.Eventually(t, "the node is gone", func() bool { return newUser(p).Send(request{}).Status == 503 })
	startRelayAt(t, "127.0.0.2:"+port, c.addrs[0], new(atomic.Int64))
	address.Store(&net.IP{127, 0, 0, 2})
	waitUntilAllPass(t, p)
	waitUntilAllPass(t, inHosts)
}

// startNameServer resolves names that contain label to an IPv4 address, and no others.
func startNameServer(t *testing.T, label string, address *atomic.Pointer[net.IP]) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:53")
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	go func() {
		const headerSize, typeA = 12, "\x00\x01\x00\x01"
		for buf := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			name, rest, _ := strings.Cut(string(buf[headerSize:n]), "\x00")
			status, answers, record := "\x80", "\x00", ""
			if !strings.Contains(name, label) {
				status = "\x83" // NXDOMAIN
			} else if rest[:4] == typeA {
				answers, record = "\x01", "\xc0\x0c"+typeA+"\x00\x00\x00\x01\x00\x04"+string(*address.Load())
			}
			header := string(buf[:2]) + "\x81" + status + "\x00\x01\x00" + answers + "\x00\x00\x00\x00"
			conn.WriteTo([]byte(header+name+"\x00"+rest[:4]+record), from)
		}
	}()
}
