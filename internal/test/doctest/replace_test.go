//go:build check

package doctest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const serviceWithTracing = `package main

import (
	"fmt"

	_ "github.com/rlstore/rlstore/client/rlotel"
	"go.opentelemetry.io/otel"
	_ "go.opentelemetry.io/otel/sdk/trace"
)

func main() { fmt.Print("v", otel.Version()) }
`

// go mod tidy also loads the tests of every package that a service imports. If one of those imports server/envoy or server,
// it needs packages that an older OpenTelemetry lacks. Move such a test to internal/test.
func TestAServiceCanHoldAModuleBack(t *testing.T) {
	testutil.NeedProgram(t, "bash")
	t.Parallel()
	const old = "v1.38.0"
	root, err := filepath.Abs("../../..")
	testutil.Must(t, err)
	service := clientProject{t, t.TempDir()}
	if _, err := service.try("go", "mod", "download", "go.opentelemetry.io/otel/sdk@"+old); err != nil {
		testutil.SkipOrFail(t, "this needs OpenTelemetry %s from a Go module proxy: %v", old, err)
	}
	// The service's test imports all the client's packages, so they are tidied without being compiled.
	imports := "package main\n"
	for pkg := range strings.FieldsSeq(clientProject{t, root}.run("go", "list", "./client/...")) {
		if !strings.Contains(pkg, "/internal/") {
			imports += fmt.Sprintf("import _ %q\n", pkg)
		}
	}
	testutil.Must(t, os.WriteFile(service.dir+"/main_test.go", []byte(imports), 0o600))
	testutil.Must(t, os.WriteFile(service.dir+"/main.go", []byte(serviceWithTracing), 0o600))
	service.run("go", "mod", "init", "example")
	service.run("go", "mod", "edit", "-replace=github.com/rlstore/rlstore="+root)

	service.run("bash", "-ec", codeBlock(t, root+"/docs/go-reference.md", "bash", "-replace=go.opentelemetry.io"))
	if got := service.run("go", "run", "."); got != old {
		t.Errorf("the service runs with OpenTelemetry %s, want %s", got, old)
	}
}
