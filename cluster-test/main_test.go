package clustertest

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/testnode"
)

// scratchDir is the directory of this run. It holds the nodes' files.
// RLSTORE_CLUSTERTEST_KEEP=1 keeps it.
var scratchDir string

// rlstoreBinary returns the path of the binary under test.
var rlstoreBinary = sync.OnceValue(func() string {
	path, err := process.Build("cmd/rlstore")
	if err != nil {
		panic(err)
	}
	return path
})

func TestMain(m *testing.M) {
	testnode.Main()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	var err error
	if scratchDir, err = os.MkdirTemp("", "rlstore-clustertest-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if os.Getenv("RLSTORE_CLUSTERTEST_KEEP") == "" {
		defer os.RemoveAll(scratchDir)
	} else {
		fmt.Fprintln(os.Stderr, "keeping", scratchDir)
	}
	// Parallel tests mostly wait for elections, so run more of them than a small machine has cores.
	flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0))))
	code := m.Run()
	killShared()
	if err := goleak.Find(goleak.IgnoreAnyFunction(process.Spawner)); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}
