//go:build check && release

package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// awkwardKeys must survive CSV and YAML.
var awkwardKeys = []string{"=1+1", "'=1+1", "'a", ` a,"b"; `, "007", "null", "ü\u2028\ufeff😀", "key"}

func TestTheScriptBringsLayout2IntoANewCluster(t *testing.T) {
	forEach(t, layout2, func(t *testing.T, old *version) {
		for _, logStore := range []string{"bolt", "wal"} {
			t.Run(logStore, func(t *testing.T) {
				t.Parallel()
				checkExport(t, old, logStore)
			})
		}
	})
}

func checkExport(t *testing.T, old *version, logStore string) {
	to, out := startCluster(t, current, 1)[0], t.TempDir()
	n := startCluster(t, old, 1, "--shards=2", "--allow-inline-limits", "--log-store="+logStore)[0]
	fillLayout2(t, n)
	testutil.Must(t, stop(t, n.Proc))
	mustRun(t, "", n.Bin, "recover", "--yes", "--data-dir", n.Dir) // puts all that into snapshots
	restartAs(t, n, old)
	wantScriptError(t, nil, "stop it first", "--export-only", t.TempDir(), n.Dir)
	filled := time.Now()
	fillLog(t, n)
	had := readExported(t, n)
	mustCall(t, n, "POST /v1/take", `{"policy": "brief", "key": "k", "cost": 5}`)
	mustCall(t, n, "PUT /v1/policies/brief/overrides",
		`{"key": "soon", "limits": [{"rate": 1, "per": "1s"}], "ttl": "3s"}`)
	mustCall(t, n, "PUT /v1/cluster/enforcement", `{"enforcement": "shadow"}`)
	n.Proc.Kill()
	killed, files := time.Now(), readTree(t, n.Dir)

	testutil.Eventually(t, "the brief limits are over", func() bool { return time.Since(killed) > 3*time.Second })
	idle := time.Since(killed)
	report := wantScriptError(t, to, "policy odd, with 0 overrides and 1 counts", out, n.Dir)
	testutil.Contains(t, "the output", report, "can't last 7001h",
		"1 counts of windows that have ended", "1 counts of token buckets that have refilled",
		"1 buckets of deleted policies", "1 buckets of inline limits", "1 overrides that have expired",
		"1 open reservations", "1 permits", `the override for "a*b" is left out`, "now named key-pool")
	steady := mustCall(t, to, "POST /v1/peek", `{"policy": "steady", "key": "k"}`)
	left, _ := steady["remaining"].(json.Number).Float64()
	testutil.Between(t, "the tokens that came back", left, 10*idle.Seconds()-1, 10*time.Since(filled).Seconds())

	testutil.Must(t, os.WriteFile(filepath.Join(out, "odd.policy.yaml"),
		[]byte("{name: odd, limits: [{algorithm: fixed_window, rate: 9, per: 8736h}]}"), 0o600))
	_, err := runScript(t, to, out, n.Dir)
	testutil.Must(t, err)
	testutil.Equal(t, "the enforcement", mustCall(t, to, "GET /v1/cluster/enforcement", "")["enforcement"], "shadow")
	mustCall(t, to, "PUT /v1/cluster/enforcement", `{"enforcement": "enforce"}`)
	wantAll(t, old, had, readExported(t, to))
	for key, want := range map[string]string{
		`"policy": "odd", "key": "k"`: "7", `"policy": "names", "key": "a*b"`: "7",
		`"policy": "brief", "key": "k"`: "5", permitKey: "2",
	} {
		testutil.Equal(t, key, fmt.Sprint(mustCall(t, to, "POST /v1/peek", "{"+key+"}")["remaining"]), want)
	}
	for _, key := range []string{"omits", "renames"} {
		take := mustCall(t, to, "POST /v1/take", fmt.Sprintf(`{"policy": "several", "key": %q, "cost": 49}`, key))
		testutil.Equal(t, "the take of "+key, fmt.Sprint(take["allowed"], take["remaining"]), "true1")
	}

	wantScriptError(t, nil, "must not change", "--export-only", filepath.Join(n.Dir, "groups", "out"), n.Dir)
	testutil.Equal(t, "the old directory is unchanged", maps.Equal(readTree(t, n.Dir), files), true)
}

func TestTheScriptExportsWhatANodeCannotMigrate(t *testing.T) {
	forEach(t, layout2, func(t *testing.T, _ *version) {
		const sample = "../../raftnode/layout2/testdata/node"
		node := func() string {
			dir := t.TempDir()
			testutil.Must(t, os.CopyFS(dir, os.DirFS(sample)))
			return dir
		}
		want := func(text string, dirs ...string) {
			t.Helper()
			files := readTree(t, dirs[0])
			report, err := runScript(t, nil, append([]string{"--export-only", t.TempDir()}, dirs...)...)
			testutil.Must(t, err)
			testutil.Contains(t, "the output", report, text)
			testutil.Equal(t, "the old directory is unchanged", maps.Equal(readTree(t, dirs[0]), files), true)
		}
		const everything = "1 policies 0 overrides 2 counts"

		damaged := node()
		testutil.Must(t, os.Remove(filepath.Join(damaged, "node.json")))
		want(everything, damaged)
		testutil.Must(t, os.RemoveAll(filepath.Join(damaged, "groups", "001")))
		want("shard 1 is unreadable", damaged)
		want(everything, damaged, sample)

		interrupted := node()
		for _, name := range []string{"layout2", "migrating"} {
			testutil.Must(t, os.Mkdir(filepath.Join(interrupted, name), 0o700))
		}
		for _, name := range []string{"node.spare.json", "node.json", "groups"} {
			testutil.Must(t, os.Rename(filepath.Join(interrupted, name), filepath.Join(interrupted, "layout2", name)))
		}
		want(everything, interrupted)

		wantScriptError(t, nil, "not a readable data directory", "--export-only", t.TempDir(), t.TempDir())
		wantScriptError(t, nil, "name OUTPUT_DIR first", "--export-only", damaged, sample)
	})
}

// This is why the script exists although nodes migrate their directories.
func TestTheScriptExportsAnUndamagedDirectoryWithTooManyLimitsToMigrate(t *testing.T) {
	forEach(t, layout2, func(t *testing.T, old *version) {
		n := startCluster(t, old, 1, "--shards=1", "--allow-inline-limits")[0]
		mustCall(t, n, "PUT /v1/policies/load", layout2Policies["load"])
		mustCall(t, n, "POST /v1/take", loadKey)
		const take = `{"key": "k", "limits": [{"name": "a-name-that-takes-up-some-room", "rate": %d, "per": "8760h"}]}`
		for batch := range 100 {
			var takes []string
			for i := range 1000 {
				takes = append(takes, fmt.Sprintf(take, 1+1000*batch+i))
			}
			mustCall(t, n, "POST /v1/take/batch", `{"requests": [`+strings.Join(takes, ",")+`]}`)
		}
		testutil.Must(t, stop(t, n.Proc))

		n.Bin = current.binary(t)
		testutil.Must(t, n.Start())
		testutil.Eventually(t, "the node exits", func() bool { return !n.Proc.Running() })
		testutil.Contains(t, "its log", n.Log.Since(0), "different lists of limits", "migrate.sh")
		report, err := runScript(t, nil, "--export-only", t.TempDir(), n.Dir)
		testutil.Must(t, err)
		testutil.Contains(t, "the output", report, "1 policies 0 overrides 1 counts")
	})
}

// fillLog adds what the script must convert or leave out.
func fillLog(t *testing.T, n *process.Node) {
	for name, limits := range map[string]string{
		"shop/keys": `{"algorithm": "fixed_window", "rate": 2000000000, "per": "8736h"}`,
		"odd":       `{"algorithm": "fixed_window", "rate": 9, "per": "7001h"}`,
		"names":     `{"name": "pool", "rate": 1, "per": "8760h", "burst": 9}`,
		"steady":    `{"rate": 10, "per": "1s", "burst": 1000000}`,
		"brief":     `{"algorithm": "fixed_window", "rate": 5, "per": "3s"}, {"rate": 5, "per": "3s"}`,
		"deleted":   `{"rate": 1, "per": "8760h"}`,
		"several": `{"name": "a", "rate": 1, "per": "1s"}, {"name": "b", "rate": 2, "per": "1h"},
			{"name": "c", "algorithm": "sliding_window", "rate": 3, "per": "1h"},
			{"name": "d", "algorithm": "fixed_window", "rate": 4, "per": "month"}`,
	} {
		mustCall(t, n, "PUT /v1/policies/"+name, `{"limits": [`+limits+`]}`)
	}
	for key, name := range map[string]string{"omits": "a", "renames": "other"} {
		mustCall(t, n, "PUT /v1/policies/several/overrides",
			fmt.Sprintf(`{"key": %q, "limits": [{"name": %q, "rate": 50, "per": "1s"}]}`, key, name))
	}
	mustCall(t, n, "PUT /v1/policies/names/overrides",
		`{"key": "a*b", "limits": [{"name": "pool", "rate": 1, "per": "8760h", "burst": 50}]}`)
	for i, key := range awkwardKeys {
		mustCall(t, n, "PUT /v1/policies/shop/keys/overrides", fmt.Sprintf(`{"key": %s, "reason": "no: #1",
			"limits": [{"algorithm": "fixed_window", "rate": 1000000, "per": "8736h"}]}`, quote(key)))
		mustCall(t, n, "POST /v1/take", fmt.Sprintf(`{"policy": "shop/keys", "key": %s, "cost": %d}`, quote(key), i+1))
	}
	for _, take := range []string{
		`"policy": "api", "key": "alice"`, `"policy": "odd", "key": "k", "cost": 2`, `"policy": "deleted", "key": "k"`,
		`"policy": "names", "key": "a*b", "cost": 2`, `"policy": "steady", "key": "k", "cost": 1000000`,
		`"limits": [{"rate": 1, "per": "8760h"}], "key": "k"`,
	} {
		mustCall(t, n, "POST /v1/take", "{"+take+"}")
	}
	mustCall(t, n, "DELETE /v1/policies/deleted", "")
}

func quote(text string) []byte {
	quoted, _ := json.Marshal(text) // a string can't fail
	return []byte(strings.ReplaceAll(string(quoted), "\ufeff", `\ufeff`))
}

// changedByExport matches the facts that the new cluster sets by itself.
var changedByExport = regexp.MustCompile(`\.(at|author|(policy_)?revision|time_zone_rules\S*) = `)

// readExported returns the facts that must carry over.
func readExported(t *testing.T, n *process.Node) (facts []string) {
	for _, name := range append(slices.Collect(maps.Keys(layout2Policies)), "shop/keys") {
		facts = append(facts, read(t, n, "GET /v1/policies/"+name, "")...)
		facts = append(facts, read(t, n, "GET /v1/policies/"+name+"/overrides", "")...)
	}
	keys := append(slices.Clone(layout2Keys), reservedKey)
	for _, key := range awkwardKeys {
		keys = append(keys, fmt.Sprintf(`"policy": "shop/keys", "key": %s`, quote(key)))
	}
	for _, key := range keys {
		facts = append(facts, read(t, n, "POST /v1/peek", "{"+key+"}")...)
	}
	return slices.DeleteFunc(facts, changedByExport.MatchString)
}

// runScript runs migrate.sh, and returns its output with single spaces. The node to is nil for --export-only.
func runScript(t *testing.T, to *process.Node, args ...string) (string, error) {
	testutil.DependOn(t, "../../deploy/migrate-layout2")
	testutil.NeedProgram(t, "bash")
	cmd := exec.Command(filepath.Join(current.src, "deploy/migrate-layout2/migrate.sh"), args...)
	if to != nil {
		cmd.Env = append(os.Environ(), "RLSTORE="+to.Bin, "RLSTORE_ENDPOINTS="+to.URL())
	}
	scriptMu.Lock()
	defer scriptMu.Unlock()
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return strings.Join(strings.Fields(string(out)), " "), err
}

// scriptMu keeps parallel tests from each building the exporter.
var scriptMu sync.Mutex

func wantScriptError(t *testing.T, to *process.Node, want string, args ...string) (output string) {
	t.Helper()
	output, err := runScript(t, to, args...)
	testutil.Contains(t, "the script's error", fmt.Sprint(err), "exit status 1", want)
	return output
}

// readTree returns the content of each file in a directory, and "" for each subdirectory.
func readTree(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	testutil.Must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if files[path] = ""; err == nil && !d.IsDir() {
			files[path] = testutil.ReadFile(t, path)
		}
		return err
	}))
	return files
}
