//go:build check

package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnEmptyClusterIsAnOutageUntilItsRestore(t *testing.T) {
	t.Parallel()
	for _, withTokens := range []bool{false, true} {
		t.Run(fmt.Sprint("tokens=", withTokens), func(t *testing.T) {
			t.Parallel()
			dir, token := newDir(t), ""
			backups, policies := filepath.Join(dir, "backups"), filepath.Join(dir, "policies.yaml")
			n := newNode(t, dir, "n1", "--bootstrap-expect=1", "--shards=1", "--backup-to="+backups)
			env := []string{"RLSTORE_ENDPOINTS=" + n.URL(), "RLSTORE_TIMEOUT=1m"}
			if withTokens {
				testutil.Must(t, os.WriteFile(dir+"/root", []byte(strings.Repeat("r", 40)), 0o600))
				n.Args, env = append(n.Args, "--root-token-file="+dir+"/root"), append(env, "RLSTORE_TOKEN_FILE="+dir+"/root")
			}
			exits := func(code int, args ...string) string {
				t.Helper()
				cmd := exec.Command(rlstoreBinary(), args...)
				cmd.Env, cmd.Dir = env, dir
				out, err := cmd.CombinedOutput()
				if cmd.ProcessState.ExitCode() != code {
					t.Fatalf("rlstore %v: got %v, want exit code %d\n%s", args, err, code, out)
				}
				return string(out)
			}
			run := func(args ...string) string {
				t.Helper()
				return exits(0, args...)
			}
			n.startAndWait(t)
			if withTokens {
				token = regexp.MustCompile(`rls_\S+`).FindString(run("token", "create", "app", "--role=take"))
			}
			const limits = "limits: [{name: l, rate: 100, per: 8760h}]\n"
			text := "name: open\non_unavailable: open\n" + limits + "---\nname: closed\n" + limits
			testutil.Must(t, os.WriteFile(policies, []byte(text), 0o600))
			run("policy", "apply", "-f", policies)
			c, err := client.New([]string{n.URL()}, client.WithToken(token), client.WithTimeout(500*time.Millisecond))
			testutil.Must(t, err)
			defer c.Close()
			source := func(policy string) string {
				d, err := c.Take(t.Context(), policy, "k", 1)
				if err != nil {
					return err.Error()
				}
				return d.Source
			}
			testutil.Eventually(t, "the store decides", func() bool { return source("open") == api.SourceStore })
			newest := func() string {
				saved, _ := filepath.Glob(backups + "/rlstore-*")
				return slices.Max(append(saved, ""))
			}
			// The first backup may fall between the two policies, and then another one follows.
			testutil.Eventually(t, "a backup has the last policy", func() bool {
				return newest() != "" && strings.Contains(run("snapshot", "inspect", newest()), "\nclosed ")
			})

			n.kill()
			name := filepath.Base(newest())
			drill := "rlstore-" + strings.Repeat("d", 32) + "-20991231T000000Z.snap"
			testutil.Must(t, os.Link(filepath.Join(backups, name), filepath.Join(backups, drill)))
			testutil.Must(t, os.RemoveAll(n.Dir))
			n.startAndWait(t)
			testutil.Eventually(t, "a take fails with the reason", func() bool {
				return strings.Contains(source("closed"), api.AwaitsRestore)
			})
			testutil.Equal(t, "the source of an open take", source("open"), api.SourceOpen)
			reports := map[string]string{"the status": exits(1, "status")}
			if !withTokens {
				page, err := n.Get(t.Context(), "/ui/")
				testutil.Must(t, err)
				reports["the dashboard"] = string(page)
			}
			for what, text := range reports {
				testutil.Contains(t, what, text, "waiting for a restore", "--backup "+name, "--backup "+drill)
				testutil.Equal(t, what+" says healthy", strings.Contains(text, "healthy"), false)
			}
			testutil.Contains(t, "the status", reports["the status"], "empty: takes fail")
			testutil.Contains(t, "the JSON", exits(1, "status", "-o", "json"),
				`"healthy":false,"problems":["takes fail, because `+api.AwaitsRestore, `"status":"unhealthy"`)
			run("node", "health") // restore scripts wait for this
			run("snapshot", "restore", "--backup", name)
			testutil.Eventually(t, "the store decides again", func() bool { return source("closed") == api.SourceStore })
			testutil.Contains(t, "the JSON afterwards", run("status", "-o", "json"), `"healthy":true,"problems":[]`)
			testutil.Contains(t, "a typo", source("typo"), "no policy")

			hasBackup := func() bool { return strings.Contains(run("status"), "The last backup was saved") }
			testutil.Eventually(t, "the restored cluster has a backup", hasBackup)
			run("take", "closed", "mine", "30")
			undo := regexp.MustCompile(`snapshot restore .*`).FindString(run("snapshot", "restore", "--backup", drill, "--force", "--yes"))
			testutil.Contains(t, "after the wrong restore", run("peek", "closed", "mine"), "100 of 100")
			run(append(strings.Fields(undo), "--yes")...)
			testutil.Contains(t, "after its undoing", run("peek", "closed", "mine"), "70 of 100")

			n.kill()
			testutil.Must(t, os.RemoveAll(n.Dir))
			n.startAndWait(t)
			testutil.Eventually(t, "the cluster awaits a restore again", func() bool {
				return strings.Contains(source("closed"), api.AwaitsRestore)
			})
			testutil.Contains(t, "CI's apply", exits(1, "policy", "apply", "-f", policies, "--yes"), api.AwaitsRestore)
			exits(1, "status")
			testutil.Contains(t, "cron's save", exits(1, "snapshot", "save", dir+"/dated.snap"), api.AwaitsRestore)
			run("policy", "apply", "-f", policies, "--force")

			run("snapshot", "save", dir+"/file.snap")
			testutil.Eventually(t, "the new cluster has a backup", hasBackup)
			testutil.Must(t, os.Rename(backups, backups+".gone"))
			testutil.Must(t, os.WriteFile(backups, nil, 0o600))
			testutil.Contains(t, "a restore without a destination", run("snapshot", "restore", dir+"/file.snap", "--force", "--yes"),
				api.NoBackupFirst, "snapshot restore before-restore-", "restored 2 policies")
		})
	}
}
