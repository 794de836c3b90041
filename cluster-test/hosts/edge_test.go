//go:build hosts

package hosts

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// startApplication serves the machines from this process. /stream ends when release is closed.
func startApplication(t *testing.T, release <-chan struct{}) (url string) {
	l, err := net.Listen("tcp", "10.0.0.100:0")
	testutil.Must(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/stream" {
			fmt.Fprintln(w, "begun")
			w.(http.Flusher).Flush()
			<-release
		}
		fmt.Fprintln(w, "served")
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return "http://" + l.Addr().String()
}

// The steps continue each other. The edges use every setting of the packaged file.
func TestEdgesRunAsServices(t *testing.T) {
	o := newOperator(t)
	m := o.install(t, 1)
	m.mustRun(t, "sed -i '/^join:/d; s/^bootstrap-expect:.*/bootstrap-expect: 1/' "+settingsFile)
	start(t, m)
	o.waitFor(t, o.exports+`printf -- '---\n{name: %s, limits: [{rate: %d, per: 1h}], check: {key: [address]}}\n' \
	site 1000 web 1000 export 1000 login 1 | rlstore policy apply -f -`)
	o.mustRun(t, o.exports+"rlstore token create edge --role take >edge.token; scp edge.token certs/ca/ca.crt "+m.ip+":")
	release := make(chan struct{})
	m.mustRun(t, `sed -i 's/^#\([a-z]\|  -\)/\1/; s|http://127.0.0.1:3000|`+startApplication(t, release)+
		`|; s/^proxy-drain:.*/proxy-drain: 2m/' /etc/rlstore/edge.yaml`)

	page := func(text string) string { return code(t, "install.md", "Run an edge with systemd", text) }
	const (
		visit     = "curl -sS -H 'X-Forwarded-For: 203.0.113.1' "
		log       = "/var/log/rlstore-edge/access.log"
		processes = "systemctl show --value -p MainPID rlstore rlstore-edge rlstore-edge@2"
	)
	step := func(name string, test func(*testing.T)) {
		if !t.Run(name, test) {
			t.FailNow()
		}
	}
	step("the package starts no edge", func(t *testing.T) {
		state := m.mustRun(t, "systemctl show -p ActiveState -p UnitFileState rlstore-edge")
		testutil.Contains(t, "the state", state, "=inactive", "=disabled")
	})
	step("a start without the token fails", func(t *testing.T) {
		m.mustRun(t, "if systemctl start rlstore-edge; then false; fi; systemctl stop rlstore-edge")
		m.waitFor(t, "journalctl -u rlstore-edge | grep edge.token")
	})
	step("two edges share the limits", func(t *testing.T) {
		m.mustRun(t, page("install -m"))
		m.mustRun(t, page("printf"))
		login := visit + "-o /dev/null -w '%{http_code}' -X POST "
		testutil.Equal(t, "the first login", m.mustRun(t, login+"127.0.0.1:8090/login"), "200")
		testutil.Equal(t, "the second login", m.mustRun(t, login+"127.0.0.1:8091/login"), "429")
	})
	step("an edge can't read the node's secrets", func(t *testing.T) {
		m.mustRun(t, "runuser -u rlstore-edge -- test ! -r /etc/rlstore/root-token -a ! -r /etc/rlstore/certs/tls.key")
	})
	step("the access log is rotated", func(t *testing.T) {
		m.waitFor(t, "grep -c /login "+log+" | grep -x 2")
		m.mustRun(t, "logrotate --force /etc/logrotate.d/rlstore-edge; zgrep /login "+log+".1.gz")
		m.mustRun(t, visit+"127.0.0.1:8090/later")
		m.waitFor(t, "grep /later "+log)
		testutil.Equal(t, "the log's first byte", m.mustRun(t, "head -c 1 "+log), "{")
	})
	step("an upgrade restarts nothing", func(t *testing.T) {
		before := m.mustRun(t, processes)
		out := m.mustRun(t, "apt install --reinstall ./"+filepath.Base(*newPackage))
		testutil.Contains(t, "what needrestart says", out, "deferred", "rlstore-edge.service", "rlstore-edge@2.service")
		testutil.Equal(t, "the processes", m.mustRun(t, processes), before)
	})
	step("a restart waits for open requests", func(t *testing.T) {
		m.mustRun(t, visit+"--no-buffer 127.0.0.1:8090/stream >stream 2>&1 &")
		m.waitFor(t, "grep begun stream")
		m.mustRun(t, "systemctl restart --no-block rlstore-edge")
		m.waitFor(t, "! "+visit+"127.0.0.1:8090")
		testutil.Equal(t, "the other edge's response", m.mustRun(t, visit+"127.0.0.1:8091"), "served\n")
		close(release)
		m.waitFor(t, "grep served stream")
		m.waitFor(t, "systemctl is-active rlstore-edge")
		m.mustRun(t, page("systemctl restart"))
	})
	step("an edge can use port 80, a socket and the journal", func(t *testing.T) {
		for addr, target := range map[string]string{
			":80":                           "127.0.0.1/by-port",
			"unix:/run/rlstore-edge/3.sock": "--unix-socket /run/rlstore-edge/3.sock site/by-socket",
		} {
			m.write(t, "/etc/default/rlstore-edge-3",
				"RLSTORE_HTTP_ADDR=127.0.0.1:8203\nRLSTORE_PROXY_ACCESS_LOG=-\nRLSTORE_PROXY_ADDR="+addr+"\n")
			m.mustRun(t, "systemctl restart rlstore-edge@3; systemctl restart rlstore-edge@2")
			testutil.Equal(t, addr, m.mustRun(t, "runuser -u nobody -- "+visit+target), "served\n")
			m.waitFor(t, "journalctl -u rlstore-edge@3 | grep /"+filepath.Base(target))
		}
	})
	step("a removal stops all edges", func(t *testing.T) {
		m.mustRun(t, "apt remove -y rlstore")
		left := m.mustRun(t, "grep -lx rlstore /proc/[0-9]*/comm || true; find /etc/systemd/system -name 'rlstore*'")
		testutil.Equal(t, "the processes and links", left, "")
	})
}
