package doctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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

func TestOpenAPIIsValidAndAGeneratedClientCompiles(t *testing.T) {
	testutil.NeedProgram(t, "npm")
	t.Parallel()
	dir := t.TempDir()
	testutil.Must(t, os.CopyFS(dir, os.DirFS("testdata/typescript")))
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "openapi.yaml"), rlstore.OpenAPI, 0o600))
	page := testutil.ReadFile(t, "../../../docs/http-api.md")
	example := regexp.MustCompile("(?s)```ts\n(.*?)```").FindStringSubmatch(page)
	if example == nil {
		t.Fatal("docs/http-api.md has no example in TypeScript")
	}
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "example.ts"), []byte(example[1]), 0o600))

	run := func(program string, args ...string) error {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
		return nil
	}
	if err := run("npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"); err != nil {
		testutil.SkipOrFail(t, "this needs packages from npm: %v", err)
	}
	bin := filepath.Join(dir, "node_modules", ".bin")
	testutil.Must(t, run(filepath.Join(bin, "validate-api"), "openapi.yaml"))
	testutil.Must(t, run(filepath.Join(bin, "openapi-typescript"), "openapi.yaml", "-o", "rlstore.d.ts"))
	testutil.Must(t, run(filepath.Join(bin, "tsc"), "--noEmit", "--strict", "--skipDefaultLibCheck",
		"--module", "nodenext", "--target", "es2022", "client.ts", "example.ts"))
}
