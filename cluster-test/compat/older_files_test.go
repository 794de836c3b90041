//go:build check

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// In format 10, each of these entries was stored in another form than the file has.
const (
	entriesFile = `name: api
limits: [{name: second, rate: 10, per: 1s}, {name: month, algorithm: fixed_window, rate: 100, per: month, keep: 2}]
overrides:
  - {key: partial, limits: [{name: second, rate: 50}]}
  - {key: complete, limits: [{name: second, rate: 50, per: 1s}, {name: month, rate: 700, per: month}]}
  - {key: closed, limits: [{name: second, rate: 0}, {name: month, rate: 0}]}
`
	twoLimits   = "limits: [{name: a, rate: 1, per: 1s}, {name: b, rate: 1, per: 1m}]\n"
	beneathFile = "name: wide\n" + twoLimits + "overrides: [{key: k, limits: [{name: a, rate: 5}]}]"
)

// applyOlderFiles stores lists in a cluster with format 10.
func applyOlderFiles(t *testing.T, n *process.Node) {
	mustCommand(t, n, "policy", "apply", fileWith(t, entriesFile))
	mustCommand(t, n, "policy", "override", "set", "api", "partial", "--action=deny", "--ttl=1h")

	mustCommand(t, n, "policy", "apply", fileWith(t, "name: wide\n"+twoLimits))
	mustCommand(t, n, "policy", "override", "set", "wide", "*", "--limit=name=b,rate=8")
	mustCommand(t, n, "policy", "apply", fileWith(t, beneathFile))

	mustCommand(t, n, "policy", "apply", fileWith(t, "name: two\n"+twoLimits))
	mustCommand(t, n, "policy", "override", "set", "two", "vip", "--limit=rate=5000,per=1s")
}

// checkOlderFiles checks that one apply turns the lists into the files' contracts, and that an export doesn't bring
// back the limits which a list omits.
func checkOlderFiles(t *testing.T, n *process.Node) {
	for _, text := range []string{entriesFile, beneathFile} {
		mustCommand(t, n, "policy", "apply", fileWith(t, text))
		mustCommand(t, n, "policy", "diff", fileWith(t, text))
	}
	mustCommand(t, n, "take", "api", "complete", "50")
	mustCommand(t, n, "take", "wide", "k", "5")
	applyShop(t, n, "")

	saved := fileWith(t, mustCommand(t, n, "policy", "get", "two", "--overrides"))
	_, err := run("", n.Bin, "policy", "apply", saved, "--endpoints="+n.URL(), "--timeout=1m")
	testutil.Contains(t, "the refusal", fmt.Sprint(err), "list each limit in the entry")
	mustCommand(t, n, "take", "two", "vip", "5000")
}

// mustCommand runs a command of the node's own version.
func mustCommand(t *testing.T, n *process.Node, args ...string) string {
	t.Helper()
	return mustRun(t, "", n.Bin, append(args, "--endpoints="+n.URL(), "--timeout=1m")...)
}

func fileWith(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "policy.yaml")
	testutil.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}
