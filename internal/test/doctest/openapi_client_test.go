//go:build check

package doctest

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// In {description: a, b}, YAML reads b as a key without a value. A validator accepts such a key in a schema.
func TestOpenAPIHasNoUnquotedComma(t *testing.T) {
	var walk func(at string, node any)
	walk = func(at string, node any) {
		switch node := node.(type) {
		case nil:
			t.Errorf("%s has no value; quote the text that it belongs to", at)
		case []any:
			for i, item := range node {
				walk(fmt.Sprint(at, "/", i), item)
			}
		case map[string]any:
			for key, value := range node {
				walk(at+"/"+key, value)
			}
		}
	}
	walk("openapi.yaml#", readOpenAPI(t).doc)
}

// generatedOutput is what the programs in testdata print: a warn_at, and then a take's allowed and remaining.
const generatedOutput = "80%,100% true 4\n"

// startLaterRelease returns the URL of a node whose responses have gained a field.
func startLaterRelease(t *testing.T) string {
	node, err := url.Parse(startNode(t).HTTPURL())
	testutil.Must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.ModifyResponse = func(res *http.Response) error {
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		body = bytes.Replace(body, []byte(`{"`), []byte(`{"added_later":1,"`), 1)
		res.Body = io.NopCloser(bytes.NewReader(body))
		res.Header.Del("Content-Length")
		return err
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL
}

// clientProject is a directory with openapi.yaml and a program that uses a generated client.
type clientProject struct {
	t   *testing.T
	dir string
}

func newClientProject(t *testing.T, template string) clientProject {
	dir := t.TempDir()
	testutil.Must(t, os.CopyFS(dir, os.DirFS(template)))
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "openapi.yaml"), rlstore.OpenAPI, 0o600))
	return clientProject{t, dir}
}

func (p clientProject) try(program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(p.t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = p.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}

func (p clientProject) run(program string, args ...string) string {
	p.t.Helper()
	out, err := p.try(program, args...)
	testutil.Must(p.t, err)
	return out
}

func TestAGeneratedGoClientMakesACall(t *testing.T) {
	t.Parallel()
	p := newClientProject(t, "testdata/go")
	if _, err := p.try("go", "mod", "download"); err != nil {
		testutil.SkipOrFail(t, "this needs oapi-codegen from a Go module proxy: %v", err)
	}
	p.run("go", "tool", "oapi-codegen", "-package", "rlstore", "-o", "rlstore/client.go", "openapi.yaml")
	testutil.Equal(t, "the output", p.run("go", "run", ".", startLaterRelease(t)), generatedOutput)
}

func TestOpenAPIIsValidAndAGeneratedTypeScriptClientMakesACall(t *testing.T) {
	testutil.NeedProgram(t, "npm")
	t.Parallel()
	p := newClientProject(t, "testdata/typescript")
	page := testutil.ReadFile(t, "../../../docs/http-api.md")
	example := regexp.MustCompile("(?s)```ts\n(.*?)```").FindStringSubmatch(page)
	if example == nil {
		t.Fatal("docs/http-api.md has no example in TypeScript")
	}
	testutil.Must(t, os.WriteFile(filepath.Join(p.dir, "example.ts"), []byte(example[1]), 0o600))

	if _, err := p.try("npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"); err != nil {
		testutil.SkipOrFail(t, "this needs packages from npm: %v", err)
	}
	bin := filepath.Join(p.dir, "node_modules", ".bin")
	p.run(filepath.Join(bin, "validate-api"), "openapi.yaml")
	p.run(filepath.Join(bin, "openapi-typescript"), "openapi.yaml", "-o", "rlstore.d.ts")
	p.run(filepath.Join(bin, "tsc"), "--strict", "--skipDefaultLibCheck", "--module", "nodenext", "--target", "es2024",
		"client.ts", "example.ts", "call.ts")
	testutil.Equal(t, "the output", p.run("node", "call.js", startLaterRelease(t)), generatedOutput)
}

// manualArgs returns the arguments that docs/http-api.md gives a generator.
func manualArgs(t *testing.T, generator string) []string {
	page := testutil.ReadFile(t, "../../../docs/http-api.md")
	command := regexp.MustCompile(generator + " (generate [^`]*)").FindStringSubmatch(page)
	if command == nil {
		t.Fatalf("docs/http-api.md has no command for %s", generator)
	}
	return strings.Fields(strings.ReplaceAll(command[1], "\\\n", ""))
}

// download runs a goal of Maven's plugin for dependencies.
func (p clientProject) download(goal string, args ...string) {
	testutil.NeedProgram(p.t, "mvn")
	const plugin = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:"
	if _, err := p.try("mvn", append(args, "-q", "-B", plugin+goal)...); err != nil {
		testutil.SkipOrFail(p.t, "this needs packages from a Maven repository: %v", err)
	}
}

func TestAGeneratedJavaClientMakesACall(t *testing.T) {
	testutil.NeedProgram(t, "javac")
	t.Parallel()
	const quickStart = "-XX:TieredStopAtLevel=1"
	p := newClientProject(t, "testdata/java")
	p.download("copy", "-Dartifact=org.openapitools:openapi-generator-cli:7.27.0", "-Dmdep.stripVersion",
		"-DoutputDirectory="+p.dir)
	generator := []string{quickStart, "-jar", "openapi-generator-cli.jar"}
	p.run("java", append(generator, manualArgs(t, "openapi-generator-cli")...)...)
	p.download("copy-dependencies", "-DincludeScope=compile", "-DoutputDirectory=lib")

	sources, err := filepath.Glob(filepath.Join(p.dir, "src/main/java/org/openapitools/client/*/*.java"))
	testutil.Must(t, err)
	p.run("javac", append(sources, "Main.java", "-J"+quickStart, "-proc:none", "-encoding", "UTF-8", "-cp", "lib/*",
		"-sourcepath", "src/main/java", "-d", "classes")...)
	output := p.run("java", quickStart, "-ea", "-cp", "classes:lib/*", "Main", startLaterRelease(t))
	testutil.Equal(t, "the output", output, generatedOutput)
}

func TestAGeneratedPythonClientMakesACall(t *testing.T) {
	t.Parallel()
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	p := newClientProject(t, "testdata/python")
	if _, err := p.try(python, "-c", "import openapi_python_client"); err != nil {
		testutil.SkipOrFail(t, "this needs a Python with openapi-python-client; set PYTHON to one: %v", err)
	}
	p.run(python, append([]string{"-m", "openapi_python_client"}, manualArgs(t, "openapi-python-client")...)...)
	testutil.Equal(t, "the output", p.run(python, "call.py", startLaterRelease(t)), generatedOutput)
}
