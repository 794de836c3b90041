//go:build check

package sdk

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// packageRules has the make targets that build the packages.
const packageRules = "../internal/make/release.mk"

// The suite mostly waits for timeouts, so it runs in three processes.
func TestThePythonPackagePassesItsOwnTests(t *testing.T) {
	t.Parallel()
	runPytest(t, append([]string{"--numprocesses=3"}, testFiles(t, "python", "tests/test_*.py", false)...))
}

func TestTheManualsExamplesWorkInPython(t *testing.T) {
	t.Parallel()
	testutil.DependOn(t, applicationDir+"server.py")
	runPytest(t, testFiles(t, "python", "tests/test_*.py", true))
}

func runPytest(t *testing.T, args []string) {
	python := needPython(t, "pytest", "xdist", "h11", "httpx", "limits", "flask_limiter", "flask_caching",
		"flask_restx", "starlette", "uvicorn", "django", "gevent", "gunicorn", "waitress", "fastapi", "slowapi", "mypy",
		"django_stubs_ext", "opentelemetry.sdk")
	path, err := exec.LookPath(python)
	testutil.Must(t, err)
	testutil.NeedProgram(t, filepath.Join(filepath.Dir(path), "uwsgi")) // it is built for one Python
	env := []string{"RLSTORE_BIN=" + needBinary(t), "PYTHONPATH=src"}
	mustRun(t, "python", env, append([]string{python, "-m", "pytest"}, args...)...)
}

func TestThePythonPackagePassesItsLint(t *testing.T) {
	t.Parallel()
	python := needPython(t, "ruff", "mypy", "h11", "limits", "fastapi", "stripe")
	const example = "../../examples/application/server.py"
	const routes = "../testdata/abuse/routes.py"
	const script = "../" + hashKeysScript
	const handler = "../" + exampleDir + "sync.py"
	testutil.DependOn(t, "python/"+example, "python/"+routes, "python/"+handler, hashKeysScript)
	mustRunNicely(t, "python", python, "-m", "ruff", "check", "--config", "pyproject.toml", ".",
		example, routes, script, handler)
	mustRunNicely(t, "python", python, "-m", "ruff", "format", "--config", "pyproject.toml", "--check", ".",
		example, routes, script, handler)
	mustRunNicely(t, "python", python, "-m", "mypy", "--strict", "src", example, routes, script, handler)
}

// The tutorial installs it from a git URL.
func TestThePythonPackageInstalls(t *testing.T) {
	t.Parallel()
	python := needPython(t, "pip", "venv")
	testutil.DependOn(t, "python/LICENSE", packageRules)
	dist, dir := t.TempDir(), t.TempDir()
	mustRunNicely(t, "..", "make", "wheel", "SDK_DIST="+dist, "PYTHON="+python)
	wheel := filepath.Join(dist, "rlstore-"+release(t)+"-py3-none-any.whl")

	mustRun(t, dir, nil, python, "-m", "venv", "--without-pip", "venv")
	inVenv := filepath.Join(dir, "venv", "bin", "python")
	mustRunNicely(t, dir, python, "-m", "pip", "--python", inVenv, "install", wheel)
	where := mustRun(t, dir, nil, inVenv, "-c", "import rlstore; print(rlstore.__file__)")
	testutil.Contains(t, "the path of the module", where, dir)
	const read = "import importlib.metadata as m; print(m.distribution('rlstore').read_text(%q))"
	for file, want := range map[string]string{
		"METADATA":         "License-Expression: Apache-2.0",
		"licenses/LICENSE": testutil.ReadFile(t, "../LICENSE"),
	} {
		testutil.Contains(t, file, mustRun(t, dir, nil, inVenv, "-c", fmt.Sprintf(read, file)), want)
	}
	runFirstExample(t, "python/README.md", inVenv, filepath.Join(dir, "example.py"))
}

// release returns the version of rlstore, which the SDKs must have too.
func release(t *testing.T) string {
	return firstMatch(t, "../server/version.go", `const release = "(.*)"`)
}

// firstMatch returns the first group of a pattern's first match in a file.
func firstMatch(t *testing.T, file, pattern string) string {
	m := regexp.MustCompile(pattern).FindStringSubmatch(testutil.ReadFile(t, file))
	if m == nil {
		t.Fatalf("nothing in %s matches %s", file, pattern)
	}
	return m[1]
}

// runFirstExample saves the first code block of a README as file, and checks that it gets a decision from a node.
func runFirstExample(t *testing.T, readme, interpreter, file string) {
	nodes := process.NewCluster(needBinary(t), t.TempDir(), 1, "--shards=3").Run(t)
	limit := map[string]any{"rate": 10, "per": "1s"}
	_, err := request(nodes[0], "", "PUT", "/v1/policies/demo", map[string]any{"limits": []any{limit}}, nil)
	testutil.Must(t, err)

	code := firstMatch(t, readme, "(?s)```\\w*\n(.*?)```")
	code = regexp.MustCompile(`http://127\.0\.0\.1:810[123]`).ReplaceAllString(code, nodes[0].URL())
	testutil.Must(t, os.WriteFile(file, []byte(code), 0o600))
	mustRun(t, filepath.Dir(file), nil, interpreter, file)

	metrics, err := nodes[0].Get(t.Context(), "/metrics")
	testutil.Must(t, err)
	if !regexp.MustCompile(`(?m)^rlstore_decisions_total\{policy="demo",result="allowed".* [1-9]`).Match(metrics) {
		t.Errorf("the node allowed no take of this example:\n%s", code)
	}
}
