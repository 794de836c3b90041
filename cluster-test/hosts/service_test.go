//go:build hosts

package hosts

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The node is alone, so none of its starts can wait for the others.
func TestTheServiceSaysWhetherItsNodeHasStarted(t *testing.T) {
	o := newOperator(t)
	m := o.install(t, 1)
	start(t, m)
	m.mustRun(t, "systemctl show -p RequiresMountsFor rlstore | grep /var/lib/rlstore")
	o.mustRun(t, "scp "+filepath.Base(*oldPackage)+" root@"+m.ip+":")
	m.mustRun(t, "dpkg-deb --extract "+filepath.Base(*oldPackage)+" /opt/old")
	m.mustRun(t, "mkdir good; cp -a /etc/rlstore good/settings; cp /usr/bin/rlstore good")
	restart := code(t, "operate.md", "Rolling restart", "systemctl restart rlstore")
	const (
		reset = `systemctl stop rlstore; systemctl stop squatter || true
rm -rf /etc/systemd/system/rlstore.service.d /srv/rlstore
cp -aT /root/good/settings /etc/rlstore; cp /root/good/rlstore /usr/bin; chown -R rlstore /var/lib/rlstore
journalctl --rotate; journalctl --vacuum-time 1us
set_to() { sed -i "/^$1:/d" /etc/rlstore/rlstore.yaml; echo "$1: $2" >>/etc/rlstore/rlstore.yaml; }
override() {
	mkdir /etc/systemd/system/rlstore.service.d
	printf '%s\n' '[Service]' "$@" >/etc/systemd/system/rlstore.service.d/override.conf
}
wrap() { override ExecStart= "ExecStart=/bin/sh -c '$1 serve --config /etc/rlstore/rlstore.yaml $2; true'"; }
`
		elsewhere = "install -d -o rlstore /srv/rlstore; set_to data-dir /srv/rlstore"
		squat     = "systemd-run -u squatter sshd -D -p 8101; until (: </dev/tcp/10.0.0.1/8101); do sleep 0.1; done"
	)
	allowWrites := "override " + code(t, "operate.md", "Build packages", "ReadWritePaths")
	for _, tt := range []struct {
		name, change string
		starts       bool
		logs         string
	}{
		{"a misspelled setting", "set_to audit_log log", false, "audit_log"},
		{"a taken port", squat, false, "is in use"},
		{"an unreadable key", "chown root /etc/rlstore/certs/tls.key", false, "permission denied"},
		{"another node's data", "set_to node-id n2", false, "belongs to"},
		{"data elsewhere", elsewhere, false, "ReadWritePaths"},
		{"data elsewhere, as the page says", elsewhere + "; " + allowWrites, true, "serving"},
		{"data of root", "chown -R root /var/lib/rlstore/*", false, "chown -R rlstore /var/lib/rlstore"},
		{"the machine's own name", "set_to raft-addr n1:9101", true, "n1 resolves to 127.0.1.1"},
		{"the last release", "cp /opt/old/usr/bin/rlstore /usr/bin", true, "serving"},
		{"a wrapper", "wrap 'env -i rlstore'", true, "serving"},
		{"a wrapper around the last release", "wrap /opt/old/usr/bin/rlstore", true, "serving"},
		{"a wrapper that adds settings", "set_to node-id n/1; wrap rlstore '--node-id n1'", true, "serving"},
		{"a wrapper that hides a mistake", "set_to audit_log log; wrap 'sleep 3; rlstore'", false, "audit_log"},
		{"a slow start", "wrap 'sleep 15; rlstore'", true, "serving"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m.mustRun(t, reset+tt.change+"\nsystemctl daemon-reload")
			if out, err := m.try(restart); (err == nil) != tt.starts {
				t.Fatalf("the restart should succeed: %v; got %v\n%s", tt.starts, err, out)
			}
			m.waitFor(t, "journalctl -u rlstore -n 40 | tee /dev/stderr | grep -F '"+tt.logs+"'")
			if tt.starts {
				testutil.Equal(t, "restarts", m.mustRun(t, "systemctl show --value -p NRestarts rlstore"), "0\n")
			}
		})
	}

	t.Run("a rejected copy stays stopped", func(t *testing.T) {
		m.mustRun(t, reset+`override ExecStart= "ExecStart=/bin/sh -c 'exit 78'"; systemctl daemon-reload`)
		if _, err := m.try(restart); err == nil {
			t.Error("the restart has succeeded")
		}
		testutil.Equal(t, "the state", m.mustRun(t, "systemctl show --value -p SubState rlstore"), "failed\n")
	})

	t.Run("a stop during the start is no failure", func(t *testing.T) {
		m.mustRun(t, reset+"wrap 'sleep 15; rlstore'; systemctl daemon-reload; systemctl start --no-block rlstore")
		m.waitFor(t, "systemctl show -p SubState rlstore | grep start-post")
		m.mustRun(t, "systemctl stop rlstore")
		testutil.Equal(t, "the result", m.mustRun(t, "systemctl show --value -p Result rlstore"), "success\n")
	})

	t.Run("status on the machine", func(t *testing.T) {
		m.mustRun(t, reset+"set_to raft-addr n1:9101; systemctl daemon-reload; "+restart)
		out, _ := m.try("rlstore status")
		_, flags, _ := strings.Cut(out, "as root with: ")
		out, _ = m.try("rlstore status " + flags)
		testutil.Contains(t, "the status", out, "n1 is not in a cluster yet", "n1 resolves to 127.0.1.1")
	})
}
