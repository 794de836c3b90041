//go:build check

package sdk

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, goDriverArg) {
		if err := runGoDriver(); err != nil {
			log.Fatal(err)
		}
		return
	}
	// The scenarios mostly wait, so run more of them than a small machine has cores. Top-level tests with timeouts
	// don't call t.Parallel.
	flag.Set("test.parallel", "8")
	// Compiled modules beside the sources would count as changes to them; see [dependOnPython].
	if cache, err := os.UserCacheDir(); err == nil {
		os.Setenv("PYTHONPYCACHEPREFIX", filepath.Join(cache, "rlstore-pycache"))
	}
	m.Run()
}

// command runs a program in dir, with more environment variables. Its error includes the output.
//
// The program's process group ends when command returns or the test binary dies, because either closes a pipe.
// Pdeathsig would reach only the program, and not the nodes that pytest and npm start.
func command(dir string, env []string, args ...string) (output string, err error) {
	watched, held, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer watched.Close()
	defer held.Close()
	const script = `(read -r line <&3; kill 0) >/dev/null 2>&1 & exec "$@" 3<&-`
	cmd := exec.Command("sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.ExtraFiles = []*os.File{watched}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// mustRun is like command, but ends the test if the program fails.
func mustRun(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	output, err := command(dir, env, args...)
	testutil.Must(t, err)
	return output
}

// mustRunNicely is like mustRun, but lets the tests that have timeouts go first. Any nicer, and it would starve on a
// busy machine.
func mustRunNicely(t *testing.T, dir string, args ...string) {
	t.Helper()
	mustRun(t, dir, nil, append([]string{"nice", "-n", "5"}, args...)...)
}

func TestACommandLeavesNoProcessBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const child = `trap 'touch ended; exit' TERM; touch started; sleep 60 & wait`
	mustRun(t, dir, nil, "sh", "-c", "("+child+") >/dev/null 2>&1 & until [ -e started ]; do sleep 0.01; done")
	testutil.Eventually(t, "the command's child has ended", func() bool {
		_, err := os.Stat(filepath.Join(dir, "ended"))
		return err == nil
	})
}

// makeOnce returns a function that makes a target of the Makefile when it is first called.
func makeOnce(target string) func() error {
	return sync.OnceValue(func() error {
		_, err := command("..", nil, "make", target)
		return err
	})
}

var (
	buildBinary        = sync.OnceValues(func() (string, error) { return process.Build("cmd/rlstore") })
	installNodeModules = makeOnce("sdk/node/node_modules/.package-lock.json")
)

// needBinary returns the absolute path of rlstore.
func needBinary(t *testing.T) string {
	path, err := buildBinary()
	testutil.Must(t, err)
	return path
}

// dependOnNode makes go test repeat a test after a change to the Node.js package or its tests.
func dependOnNode(t *testing.T) {
	testutil.DependOn(t, "node/src", "node/test", "node/bench", "node/README.md", "node/build.mjs", "node/tsconfig.json",
		"node/eslint.config.mjs", "node/package.json", "node/package-lock.json")
}

// dependOnPython is like [dependOnNode].
func dependOnPython(t *testing.T) {
	testutil.DependOn(t, "python/src/rlstore", "python/tests", "python/bench", "python/README.md", "python/pyproject.toml")
}

var (
	readsManual = regexp.MustCompile(`"docs"|\.\./docs/`)
	pageName    = regexp.MustCompile(`[\w-]+\.md\b`)
)

// testFiles lists the test files that match a pattern in an SDK's directory, and that do or don't run examples from the
// manual. The former run apart, so that an edit of a page doesn't repeat a whole suite.
func testFiles(t *testing.T, dir, pattern string, fromManual bool) (names []string) {
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	testutil.Must(t, err)
	for _, file := range files {
		code := testutil.ReadFile(t, file)
		if readsManual.MatchString(code) != fromManual {
			continue
		}
		names = append(names, strings.TrimPrefix(file, dir+"/"))
		for _, page := range pageName.FindAllString(code, -1) {
			if fromManual && page != "README.md" {
				testutil.DependOn(t, "../docs/"+page)
			}
		}
	}
	if names == nil {
		t.Fatalf("no test file in %s is left to run", dir)
	}
	return names
}

func needNodeModules(t *testing.T) {
	dependOnNode(t)
	testutil.NeedProgram(t, "npm")
	if err := installNodeModules(); err != nil {
		testutil.SkipOrFail(t, "this needs the tools of the Node.js package: %v", err)
	}
}

// findPython returns the first of $PYTHON and python3 that is new enough and has these modules.
func findPython(modules ...string) (string, error) {
	const isSuitable = `import importlib.util, sys
sys.exit(sys.version_info < (3, 15) or not all(map(importlib.util.find_spec, sys.argv[1:])))`
	for _, python := range []string{os.Getenv("PYTHON"), "python3"} {
		if _, err := command(".", nil, append([]string{python, "-c", isSuitable}, modules...)...); err == nil {
			return python, nil
		}
	}
	return "", fmt.Errorf("Python 3.15 or later with the modules %v; set PYTHON to one", modules)
}

func needPython(t *testing.T, modules ...string) string {
	dependOnPython(t)
	python, err := findPython(modules...)
	if err != nil {
		testutil.SkipOrFail(t, "this needs %v", err)
	}
	return python
}
