package servecmd

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheHeapStaysWithinTheContainersLimit(t *testing.T) {
	const containerLimit, inUse, operatorsLimit = 100 << 20, 30 << 20, 1 << 40
	container := fstest.MapFS{"sys/fs/cgroup/memory.max": {Data: []byte("104857600\n")}}
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // as in an edge
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(operatorsLimit))
	env := map[string]string{}
	a := &cli.App{LookupEnv: func(name string) (string, bool) { value, ok := env[name]; return value, ok }}

	limitMemory(a, fstest.MapFS{})
	testutil.Equal(t, "the limit on an unknown system", debug.SetMemoryLimit(-1), operatorsLimit)
	env["GOMEMLIMIT"] = "1TiB"
	limitMemory(a, container)
	testutil.Equal(t, "the limit with GOMEMLIMIT", debug.SetMemoryLimit(-1), operatorsLimit)

	clear(env)
	limitMemory(a, container)
	keys := make([]byte, inUse)
	runtime.GC()
	var stats runtime.MemStats
	if runtime.ReadMemStats(&stats); stats.NextGC >= containerLimit {
		t.Errorf("with %d MiB in use, the heap may grow to %d MiB", inUse>>20, stats.NextGC>>20)
	}
	runtime.KeepAlive(keys)
}

func TestOnlyASmallHeapGetsRoomForMoreGarbage(t *testing.T) {
	for liveMiB, want := range map[uint64]int{0: 400, 16: 400, 20: 300, 32: 200, 33: 100, 4000: 100} {
		testutil.Equal(t, fmt.Sprint("the percent at ", liveMiB, " MiB"), gcPercent(liveMiB<<20), want)
	}
}
