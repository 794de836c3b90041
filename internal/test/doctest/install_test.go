//go:build check

package doctest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A replace directive in go.mod, or a file whose name no module may have, would break it. With -n, go fetches and loads
// everything, but doesn't compile it all again.
func TestTheManualInstallsFromAGitURL(t *testing.T) {
	testutil.NeedProgram(t, "git")
	testutil.NeedProgram(t, "bash")
	t.Parallel()
	root, err := filepath.Abs("../../..")
	testutil.Must(t, err)
	testutil.DependOn(t, root+"/go.mod")
	// A new repository has the changes that are not committed yet, too. The other modules come from this machine's cache.
	script := `
export GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY) GOCACHE=$(go env GOCACHE)
export HOME=$PWD GOMODCACHE=$PWD/modules GOBIN=$PWD/bin GOFLAGS=-modcacherw GOSUMDB=off GIT_CONFIG_GLOBAL=$PWD/gitconfig
git init -q -b main repo
git -C "$1" --git-dir="$PWD/repo/.git" --work-tree=. add .
git -C repo -c user.name=test -c user.email=test@example.com commit -qm test
` + strings.NewReplacer("GIT_URL", "file://$PWD/repo", "go install", "go install -n").
		Replace(codeBlock(t, root+"/docs/install.md", "bash", "GIT_URL"))
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script, "bash", root)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), filepath.Join(cmd.Dir, "bin", "rlstore")) {
		t.Errorf("it doesn't install bin/rlstore (%v). The output ends with:\n%s", err, out[max(0, len(out)-2000):])
	}
}
