//go:build check && unix

package main

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// These tests run commands that are meant for a node's machine, with directories in its place. make hosts runs them
// on machines.

const productionPage = "../../docs/production.md"

func wantScriptSucceeds(t *testing.T, script string) {
	t.Helper()
	testutil.NeedProgram(t, "bash")
	out := runScript(t, "set -ex\n"+script+"\nset +x; echo all done", "RLSTORE_TIMEOUT=30s", 2*time.Minute)
	testutil.Contains(t, "the output", out, "\nall done\n")
}

func TestTheGuideInstallsTheFilesThatItHasCopied(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the commands are for Linux")
	}
	wantScriptSucceeds(t, strings.NewReplacer("scp", "cp", "root@10.0.0.1:", "machine", "/etc/rlstore", "etc").Replace(`
apt() { test -f $2; }; chown() { ls "${@:3}"; }
mkdir -p machine/etc
touch `+regexp.MustCompile(`\S+\.deb`).FindString(doctest.Code(t, productionPage, "Install", "apt install"))+"\n"+
		doctest.Code(t, productionPage, "Certificates", "rlstore cert ca")+
		doctest.Code(t, productionPage, "Install", "scp")+"cd machine\n"+
		doctest.Code(t, productionPage, "Install", "apt install")+"ls etc/certs/tls.key etc/root-token"))
}

func TestTheScrapeTargetsAreInTheGuidesCertificates(t *testing.T) {
	scrape := doctest.Code(t, "../../docs/metrics.md", "Configure Prometheus", "targets")
	targets := regexp.MustCompile(`"([^"]+):8101"`).FindAllStringSubmatch(scrape, -1)
	testutil.Equal(t, "targets", len(targets), 3)
	for _, target := range targets {
		testutil.Contains(t, "the commands", doctest.Code(t, productionPage, "Certificates", "rlstore cert ca"),
			"--host "+target[1]+"\n")
	}
}

// A mounted volume can't be renamed, so the data directory must stay the same one.
func TestTheRunbookRecoversInsideTheDataDirectory(t *testing.T) {
	t.Parallel()
	commands := doctest.Code(t, "../../docs/runbooks.md", "Lost majority", "systemctl start")
	wantScriptSucceeds(t, fmt.Sprintf(`
export RLSTORE_ENDPOINTS=127.0.0.1:%d
chown() { :; }
systemctl() {
	rlstore serve --data-dir ~/data --bootstrap-expect 1 --http-addr $RLSTORE_ENDPOINTS --raft-addr 127.0.0.1:%d &
	until rlstore node health; do sleep 0.1; done
}
systemctl start
echo '{name: api, limits: [{rate: 1, per: 24h, burst: 9}]}' | rlstore policy apply -f -
rlstore take api key
kill $!; wait $!
cp -R data before
inode=$(ls -di data)
`, freePorts(t), freePorts(t))+strings.ReplaceAll(commands, "/var/lib/rlstore", "~/data")+`
cd
rlstore take api key | grep '7 of 9 left'
test "$(ls -di data)" = "$inode"
diff -r before/groups data/old-*/groups
cmp before/node.json data/old-*/node.json`)
}
