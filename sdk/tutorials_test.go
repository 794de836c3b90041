//go:build check

package sdk

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheGoTutorialWorksAsWritten(t *testing.T) {
	t.Parallel()
	testutil.DependOn(t, "../client")
	// The tutorial's version of our module must stay out of this machine's cache, from which the others come.
	followTutorial(t, "go", `export GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
export GOMODCACHE=$scratch/modules GOFLAGS="$(go env GOFLAGS) -modcacherw" GOSUMDB=off`)
}

func TestTheNodeTutorialWorksAsWritten(t *testing.T) {
	t.Parallel()
	needNodeModules(t)
	testutil.DependOn(t, "../package.json")
	dir := followTutorial(t, "node",
		"export npm_config_prefer_offline=true npm_config_audit=false npm_config_update_notifier=false")
	checkCommonJS(t, dir, "node16", "node16")
}

func TestThePythonTutorialWorksAsWritten(t *testing.T) {
	t.Parallel()
	// With the versions of our other tests, a new release of a framework can't break this one.
	pins := regexp.MustCompile(`[\w-]+==[^"]+`).FindAllString(testutil.ReadFile(t, "python/pyproject.toml"), -1)
	pins = append(pins, "httpx2==2.19.0", "httpcore2==2.19.0")
	followTutorial(t, "python", fmt.Sprintf(`python3() { %q "$@"; }
export PIP_CONSTRAINT=$scratch/pins PIP_COMPILE=false
cat >"$PIP_CONSTRAINT" <<END
%s
END`, needPython(t, "venv", "ensurepip"), strings.Join(pins, "\n")))
}

func TestTheEdgeTutorialWorksAsWritten(t *testing.T) {
	t.Parallel()
	testutil.NeedProgram(t, "python3")
	followTutorial(t, "edge", "")
}

// tutorialShell publishes the checkout, with its uncommitted changes, in a new repository. The commit leaves out what
// no package needs and has a fixed date, so that Go compiles its version of the client only once.
const tutorialShell = `
set -e
checkout=$1 scratch=$2
unset "${!RLSTORE_@}"
export GOBIN=$scratch/bin PATH=$scratch/bin:$PATH GIT_CONFIG_GLOBAL=$scratch/gitconfig TMPDIR=$scratch
git init -q -b main "$scratch/repo"
git -C "$checkout" --git-dir="$scratch/repo/.git" --work-tree=. \
	add . ':!docs' ':!CHANGELOG.md' ':!*_test.go' ':!*/testdata/*'
GIT_AUTHOR_DATE=2026-01-01T00:00Z GIT_COMMITTER_DATE=2026-01-01T00:00Z \
	git -C "$scratch/repo" -c user.name=test -c user.email=test@example.com commit -qm test
retry() {
	for _ in $(seq 600); do "$@" && return; sleep 0.1; done
	echo "this kept failing: $*"; return 1
}
has_no_jobs() { [ -z "$(jobs -r)" ]; }
page_has() { curl -s "$1" | grep -F "$2" >/dev/null; }
`

var (
	// tutorialStep matches a code block with the output that follows it, or a key on a page of the dashboard.
	tutorialStep = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```\n(?:\n```\n(.*?)^```\n)?|<(http://[^>]+)>[^`]+`([^`]+)`")
	savedAs      = regexp.MustCompile(`^(?:#|//) ([\w.-]+\.\w+)\n`)
	// readyURLs has what a reader waits for after starting a program, by a part of its command.
	readyURLs = map[string]string{
		"rlstore dev":   "http://127.0.0.1:8103/v1/policies/POLICY",
		"rlstore edge":  "http://127.0.0.1:8201/readyz",
		"http.server":   "http://127.0.0.1:3000/",
		"PROXY_NETWORK": "http://127.0.0.1:8080/healthz",
		"uvicorn":       "http://127.0.0.1:8080/healthz",
	}
)

// followTutorial runs a tutorial from top to bottom in one shell and an empty directory, after the commands of setup,
// and returns the directory of its project. Only GIT_URL and the ports differ from the page.
func followTutorial(t *testing.T, name, setup string) (project string) {
	for _, program := range []string{"bash", "git", "curl"} {
		testutil.NeedProgram(t, program)
	}
	needBinary(t) // so that a change to the program repeats the test, and the tutorial only has to link it
	page := testutil.ReadFile(t, "../docs/tutorial-"+name+".md")
	testutil.Between(t, "the tutorial's words", len(strings.Fields(page)), 1, 900)
	checkout, err := filepath.Abs("..")
	testutil.Must(t, err)
	dir, scratch := t.TempDir(), t.TempDir()

	script := strings.ReplaceAll(onFreePorts(tutorialScript(t, page)), "GIT_URL", "file://$scratch/repo")
	file := filepath.Join(scratch, "script")
	testutil.Must(t, os.WriteFile(file, []byte(tutorialShell+setup+"\n"+script), 0o600))
	// With a pipe, the programs that a failed script leaves in the background would keep the command waiting.
	const run = `bash "$@" >"$3/log" 2>&1 || { tail -c 5000 "$3/log"; exit 1; }`
	mustRun(t, dir, nil, "sh", "-c", run, "sh", file, checkout, scratch)
	return filepath.Join(dir, "shop")
}

// tutorialScript turns a page into commands that fail unless they do what it says. A block that begins with a comment
// like "# api.yaml" is saved as that file.
func tutorialScript(t *testing.T, page string) string {
	var script strings.Builder
	policy := regexp.MustCompile(`(?m)^name: (\S+)`).FindStringSubmatch(page)[1]
	for _, m := range tutorialStep.FindAllStringSubmatch(page, -1) {
		language, code, output, url, key := m[1], m[2], m[3], m[4], m[5]
		file := savedAs.FindStringSubmatch(code)
		switch {
		case url != "":
			fmt.Fprintf(&script, "retry page_has %q %q\n", url, key)
		case file != nil:
			fmt.Fprintf(&script, "cat >%s <<'END'\n%sEND\n", file[1], code)
		case language != "sh":
			t.Fatalf("this block is neither a file nor commands:\n%s", code)
		case output != "":
			fmt.Fprintf(&script, "{\n%s} >\"$scratch/output\"\ndiff - \"$scratch/output\" <<'END'\n%sEND\n", code, output)
		default:
			script.WriteString(code)
		}
		for part, url := range readyURLs {
			if strings.HasSuffix(code, "&\n") && strings.Contains(code, part) {
				fmt.Fprintf(&script, "retry curl -sfo /dev/null %s\n", strings.ReplaceAll(url, "POLICY", policy))
			}
		}
	}
	return script.String() + "retry has_no_jobs\n"
}

// onFreePorts replaces the tutorials' ports.
func onFreePorts(script string) string {
	first := process.FreePorts(6)
	port := func(i int) string { return strconv.Itoa(first + i) }
	return strings.NewReplacer(
		"rlstore dev -f", "rlstore dev --http-port "+port(0)+" --raft-port 0 -f",
		"rlstore edge", "rlstore edge --http-addr 127.0.0.1:"+port(3),
		"8101", port(0), "8102", port(1), "8103", port(2), "8201", port(3), "8080", port(4), "3000", port(5),
	).Replace(script)
}
