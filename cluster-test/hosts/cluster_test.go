//go:build hosts

package hosts

import (
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheGuideGivesAClusterThatTheRunbooksRepair(t *testing.T) {
	o := newOperator(t)
	nodes := o.setUp(t)
	c := startCaller(t, o)
	wantScraped(t, o)
	c.wantEveryTakeCounted(t, "the set-up")

	nodes[2].destroy()
	nodes[2] = o.install(t, 3)
	startToJoin(t, nodes[2])
	o.waitFor(t, o.exports+"(rlstore status || true) | grep 'restarted without any data'")
	replace := code(t, "runbooks.md", "Replace a machine", "cluster replace")
	o.mustRun(t, o.exports+strings.Replace(replace, "NODE", "n3", 1)+" --yes") // there is no terminal to confirm it
	o.waitUntilWhole(t)
	c.wantEveryTakeCounted(t, "a replaced machine")

	loseTheMajority(t, o, nodes, c)
}

// loseTheMajority destroys the second machine. The third stays, so that its old data must be moved away.
func loseTheMajority(t *testing.T, o *operator, nodes []*machine, c *caller) {
	runbook := func(text string) string { return code(t, "runbooks.md", "Lost majority", text) }
	const checksums = "find node.json groups -type f | sort | xargs cksum"
	survivor, other := nodes[0], nodes[2]
	safe := c.confirmedTakes()
	c.waitForTakes(t) // the survivor may lack the last ones
	nodes[1].destroy()
	other.mustRun(t, runbook("systemctl stop"))
	survivor.mustRun(t, runbook("systemctl stop"))
	atRisk := c.confirmedTakes() - safe

	survivor.mustRun(t, runbook("recover --data-dir /var"))
	for _, step := range []struct {
		on       *machine
		commands string
	}{{other, runbook("rlstore && mv")}, {survivor, runbook("--yes")}} {
		before := step.on.mustRun(t, "cd /var/lib/rlstore; "+checksums)
		step.on.mustRun(t, step.commands)
		after := step.on.mustRun(t, "cd /var/lib/rlstore/old-*; "+checksums)
		testutil.Equal(t, "the old data of "+step.on.name, after, before)
	}
	c.wantAtMostLost(t, atRisk)

	startToJoin(t, other)
	startToJoin(t, o.install(t, 2))
	o.waitUntilWhole(t)
	c.wantAtMostLost(t, atRisk)
}

// wantScraped runs Prometheus with the configuration in metrics.md.
func wantScraped(t *testing.T, o *operator) {
	const often = "global: {scrape_interval: 2s}\n"
	o.write(t, "/root/prometheus.yml", often+code(t, "metrics.md", "Configure Prometheus", "scrape_configs"))
	o.mustRun(t, "cp certs/ca/ca.crt .")
	cmd := exec.Command("prometheus", "--config.file", o.root+"/root/prometheus.yml",
		"--storage.tsdb.path", t.TempDir(), "--web.listen-address", "127.0.0.1:9090")
	prometheus, err := process.Start(cmd, filepath.Join(t.TempDir(), "log"))
	testutil.Must(t, err)
	defer prometheus.Kill()
	testutil.Eventually(t, "Prometheus scrapes three nodes", func() bool {
		resp, err := http.Get("http://127.0.0.1:9090/api/v1/targets")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		targets, _ := io.ReadAll(resp.Body)
		return strings.Count(string(targets), `"health":"up"`) == 3
	})
}

func TestAnUpgradeAndARollbackFailNoTake(t *testing.T) {
	o := newOperator(t)
	o.deb = filepath.Base(*oldPackage)
	nodes := o.setUp(t)
	c := startCaller(t, o)
	for _, step := range []struct{ section, deb string }{
		{"Upgrade a cluster", filepath.Base(*newPackage)}, {"Roll back", filepath.Base(*oldPackage)},
	} {
		for _, m := range nodes {
			o.mustRun(t, "scp "+step.deb+" root@"+m.ip+":")
			const mainPID = "systemctl show --property MainPID rlstore"
			before := m.mustRun(t, mainPID)
			out := m.mustRun(t, code(t, "upgrade.md", step.section, "apt install"))
			testutil.Equal(t, "the process after apt", m.mustRun(t, mainPID), before)
			testutil.Contains(t, "what needrestart says", out, "deferred", "systemctl restart rlstore.service")
			m.mustRun(t, code(t, "upgrade.md", step.section, "systemctl"))
			o.waitUntilReady(t, m)
		}
		version := strings.Split(step.deb, "_")[1]
		o.waitFor(t, o.exports+"rlstore status | grep -cF ' "+version+"' | grep -x 3")
		c.wantEveryTakeCounted(t, "the change to "+version)
	}
}
