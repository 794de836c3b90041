//go:build check

package doctest

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// go-frameworks.md shows the code of that module, which ./... leaves out.
func TestTheMiddlewareWorksInEachFramework(t *testing.T) {
	p := clientProject{t, "../../../examples/frameworks"}
	testutil.DependOn(t, p.dir, "../../../client")
	if _, err := p.try("go", "mod", "download", "github.com/gin-gonic/gin"); err != nil {
		testutil.SkipOrFail(t, "this needs web frameworks from a Go module proxy: %v", err)
	}
	testutil.Contains(t, "the output", p.run("go", "test", "."), "ok")
	p.run("go", "vet", ".")
}
