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

func TestThePythonPackagePassesItsOwnTests(t *testing.T) {
	python := needPython(t, "pytest", "h11", "httpx", "limits", "flask_limiter", "starlette", "uvicorn",
		"django", "gevent", "gunicorn", "fastapi", "slowapi", "mypy", "django_stubs_ext", "opentelemetry.sdk")
	runPytest(t, python)
}

func TestThePythonPackagePassesItsOwnTestsOnANewPython(t *testing.T) {
	python := os.Getenv("NEW_PYTHON")
	if _, err := command(".", nil, python, "-c", "import pytest, sys; assert sys.version_info >= (3, 13)"); err != nil {
		testutil.SkipOrFail(t, "this needs Python 3.13 or newer with the package's tools; set NEW_PYTHON: %v", err)
	}
	runPytest(t, python)
}

func runPytest(t *testing.T, python string) {
	path, err := exec.LookPath(python)
	testutil.Must(t, err)
	testutil.NeedProgram(t, filepath.Join(filepath.Dir(path), "uwsgi")) // it is built for one Python
	mustRun(t, "python", []string{"RLSTORE_BIN=" + needBinary(t), "PYTHONPATH=src"}, python, "-m", "pytest")
}

func TestThePythonPackagePassesItsLint(t *testing.T) {
	t.Parallel()
	python := needPython(t, "ruff", "mypy", "h11", "limits", "fastapi")
	const example = "../../examples/application/server.py"
	const routes = "../testdata/abuse/routes.py"
	mustRunNicely(t, "python", python, "-m", "ruff", "check", "--config", "pyproject.toml", ".", example, routes)
	mustRunNicely(t, "python", python, "-m", "ruff", "format", "--config", "pyproject.toml", "--check", ".",
		example, routes)
	mustRunNicely(t, "python", python, "-m", "mypy", "--strict", "src", example, routes)
}

func TestThePythonPackageInstalls(t *testing.T) {
	t.Parallel()
	python := needPython(t, "pip", "venv")
	installAndRun := func(t *testing.T, source string) {
		dir := t.TempDir()
		mustRun(t, dir, nil, python, "-m", "venv", "--without-pip", "venv")
		inVenv := filepath.Join(dir, "venv", "bin", "python")
		mustRunNicely(t, dir, python, "-m", "pip", "--python", inVenv, "install", source)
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
	t.Run("from its wheel", func(t *testing.T) {
		dir := t.TempDir()
		mustRunNicely(t, "..", "make", "wheel", "SDK_DIST="+dir, "PYTHON="+python)
		installAndRun(t, filepath.Join(dir, "rlstore-"+release(t)+"-py3-none-any.whl"))
	})
	t.Run("from a git URL", func(t *testing.T) {
		// A new repository has the changes that are not committed yet, too.
		repo := t.TempDir()
		mustRun(t, repo, nil, "git", "init")
		mustRun(t, "..", nil, "git", "--git-dir="+repo+"/.git", "--work-tree=.", "add", "LICENSE", "sdk/python")
		mustRun(t, repo, nil, "git", "-c", "user.name=test", "-c", "user.email=test@example.com",
			"commit", "--no-gpg-sign", "--message=test")
		installAndRun(t, "git+file://"+repo+"#subdirectory=sdk/python")
	})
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
	runPageExample(t, nodes[0].URL(), interpreter, file)
}
