package sdk

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) {
	// The tests mostly wait, so run more of them than a small machine has cores.
	flag.Set("test.parallel", "6")
	m.Run()
}

// command runs a program in dir, with more environment variables. Its error includes the output.
func command(dir string, env []string, args ...string) (output string, err error) {
	cmd := exec.Command(args[0], args[1:]...)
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

// makeOnce returns a function that makes a target of the Makefile when it is first called.
func makeOnce(target string) func() error {
	return sync.OnceValue(func() error {
		_, err := command("..", nil, "make", target)
		return err
	})
}

var (
	buildBinary        = makeOnce("build")
	installNodeModules = makeOnce("sdk/node/node_modules/.package-lock.json")
)

// needBinary returns the absolute path of rlstore.
func needBinary(t *testing.T) string {
	testutil.Must(t, buildBinary())
	path, err := filepath.Abs("../bin/rlstore")
	testutil.Must(t, err)
	return path
}

func needNodeModules(t *testing.T) {
	testutil.NeedProgram(t, "npm")
	if err := installNodeModules(); err != nil {
		testutil.SkipOrFail(t, "cannot install the tools of the Node.js package: %v", err)
	}
}

// findPython returns the first of $PYTHON and python3 that has these modules.
func findPython(modules ...string) (string, error) {
	const hasModules = "import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, sys.argv[1:])))"
	for _, python := range []string{os.Getenv("PYTHON"), "python3"} {
		if _, err := command(".", nil, append([]string{python, "-c", hasModules}, modules...)...); err == nil {
			return python, nil
		}
	}
	return "", fmt.Errorf("set PYTHON to a Python that has these modules: %s", strings.Join(modules, ", "))
}

func needPython(t *testing.T, modules ...string) string {
	python, err := findPython(modules...)
	if err != nil {
		testutil.SkipOrFail(t, "%v", err)
	}
	return python
}
