//go:build check

package compat

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// dataVersions also has the commit that defines format 1. It was no release, so only its data must keep working.
var dataVersions = slices.Insert(slices.Clone(releases), 0,
	&version{name: "format 1", commit: "915cecb857b57e9f47cc405eecd2d5aa0c979d15", format: 1})

func TestTheDataDirectoryOfEachReleaseOpensWhole(t *testing.T) {
	forEach(t, built(dataVersions), func(t *testing.T, old *version) {
		for _, kind := range []string{"log", "snapshots"} {
			t.Run(kind, func(t *testing.T) {
				n := startNode(t, old)
				f := fill(t, n)
				if kind == "snapshots" {
					// A node only writes them after 64 MiB of log, but a recovered directory begins with them.
					testutil.Must(t, stop(t, n.Proc))
					mustRun(t, "", n.Bin, "recover", "--yes", "--data-dir", n.Dir, "--to", n.Dir+"-recovered")
					n.Args = append(n.Args, "--data-dir="+n.Dir+"-recovered")
					restartAs(t, n, old)
				}
				had := slices.Concat(readData(t, n), readSettings(t, n))
				check := func() {
					t.Helper()
					wantAll(t, old, had, slices.Concat(readData(t, n), readSettings(t, n)))
					f.checkTokens(t, n)
				}
				restartAs(t, n, current)
				check()
				finalize(t, newClient(t, []string{n.URL()}, client.WithToken(rootToken)))
				check()
				restartAs(t, n, current)
				check()
				f.checkHolds(t, n)
			})
		}
	})
}

// Backups don't have access tokens and settings.
func TestTheBackupOfEachReleaseOpensWhole(t *testing.T) {
	forEach(t, built(dataVersions), func(t *testing.T, old *version) {
		file := filepath.Join(t.TempDir(), "backup.snap")
		from := startNode(t, old)
		f := fill(t, from)
		had := readData(t, from)
		command(t, from, "snapshot", "save", file)

		to := startNode(t, current, "--shards=2")
		command(t, to, "snapshot", "inspect", file)
		command(t, to, "snapshot", "restore", file)
		wantAll(t, old, slices.DeleteFunc(had, changedByRestore.MatchString), readData(t, to))
		f.checkHolds(t, to)
	})
}

const rootToken = "a-root-token-that-is-long-enough-for-all-versions"

// startNode starts a cluster of one node that requires access tokens.
func startNode(t *testing.T, v *version, flags ...string) *process.Node {
	return startCluster(t, v, 1, append(flags, "--root-token-file="+rootTokenFile(t))...)[0]
}

func rootTokenFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "root-token")
	testutil.Must(t, os.WriteFile(file, []byte(rootToken), 0o600))
	return file
}

// command runs a command of the node's own version against it.
func command(t *testing.T, n *process.Node, args ...string) {
	t.Helper()
	mustRun(t, "", n.Bin, append(args, "--endpoints="+n.URL(), "--token-file="+rootTokenFile(t), "--timeout=1m")...)
}
