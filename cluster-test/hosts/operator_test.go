//go:build hosts

package hosts

import (
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const settingsFile = "/etc/rlstore/rlstore.yaml"

// code returns a command or a file from a page in docs/; see [doctest.Code].
func code(t *testing.T, page, heading, text string) string {
	t.Helper()
	return strings.ReplaceAll(doctest.Code(t, "../../docs/"+page, heading, text), "amd64", runtime.GOARCH)
}

// operator follows the pages. Only the steps that they describe in words are written here.
type operator struct {
	*machine        // the operator's own computer
	exports  string // the variables in its shell
	deb      string // the package for new machines, if it is not the one that production.md names
}

// newOperator returns an operator who has both packages, and has created the certificates.
func newOperator(t *testing.T) *operator {
	o := &operator{machine: boot(t, "desk", 9)}
	for _, deb := range []string{*newPackage, *oldPackage} {
		o.write(t, "/root/"+filepath.Base(deb), testutil.ReadFile(t, deb))
	}
	o.mustRun(t, "dpkg-deb --extract "+filepath.Base(*newPackage)+" new && cp new/usr/bin/rlstore /usr/local/bin")
	o.mustRun(t, code(t, "production.md", "Certificates", "rlstore cert ca"))
	o.exports = strings.Join(regexp.MustCompile(`(?m)^export .*\n`).FindAllString(startCommands(t), -1), "")
	return o
}

func startCommands(t *testing.T) string { return code(t, "production.md", "Start", "export") }

// install boots the machine of the node with this number, and installs it. It doesn't start the node.
func (o *operator) install(t *testing.T, number int) *machine {
	m := boot(t, fmt.Sprint("n", number), number)
	changes := []string{"n1", m.name, "10.0.0.1", m.ip}
	if o.deb != "" {
		changes = append(changes, filepath.Base(*newPackage), o.deb)
	}
	forMachine := strings.NewReplacer(changes...).Replace
	o.mustRun(t, forMachine(code(t, "production.md", "Install", "scp")))
	m.mustRun(t, forMachine(code(t, "production.md", "Install", "apt install")))

	ownLines := regexp.MustCompile(`(?m)^(node-id|http-addr|raft-addr):.*`)
	settings := ownLines.ReplaceAllStringFunc(code(t, "production.md", "Install", "node-id:"), forMachine)
	withoutS3 := "backup-to: " + code(t, "production.md", "Back up and restore", "/var/backups")
	m.write(t, settingsFile, regexp.MustCompile(`backup-to:.*`).ReplaceAllString(settings, withoutS3))
	return m
}

func start(t *testing.T, m *machine) {
	m.mustRun(t, code(t, "production.md", "Start", "systemctl enable"))
}

// startToJoin starts an empty node for a cluster that exists.
func startToJoin(t *testing.T, m *machine) {
	m.mustRun(t, "sed -i /^bootstrap-expect:/d "+settingsFile)
	start(t, m)
}

// setUp follows production.md until the cluster has a policy, tokens and a backup.
func (o *operator) setUp(t *testing.T) []*machine {
	nodes := []*machine{o.install(t, 1), o.install(t, 2), o.install(t, 3)}
	for _, m := range nodes {
		start(t, m)
	}
	o.waitFor(t, startCommands(t))
	const tokens = "Create a token for your service"
	o.mustRun(t, o.exports+code(t, "production.md", tokens, "rlstore token create"))
	o.waitFor(t, o.exports+code(t, "production.md", tokens, "rlstore snapshot")+" | grep '[.]snap'")
	if status := o.mustRun(t, startCommands(t)); strings.Contains(status, "warning") {
		t.Errorf("the new cluster has a warning:\n%s", status)
	}
	return nodes
}

// waitUntilWhole waits until the cluster is healthy, and has all three nodes.
func (o *operator) waitUntilWhole(t *testing.T) {
	t.Helper()
	o.waitFor(t, o.exports+`rlstore status -o json | tee /dev/stderr | grep '"spare_nodes": *1'; rlstore status`)
}

// waitUntilReady is the wait of a rolling restart.
func (o *operator) waitUntilReady(t *testing.T, m *machine) {
	t.Helper()
	path := code(t, "operate.md", "Rolling restart", "/readyz")
	o.waitFor(t, "curl --fail --silent --show-error --cacert certs/ca/ca.crt https://"+m.ip+":8101"+path)
}
