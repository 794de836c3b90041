package servecmd

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/fstest"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheHeapStaysWithinTheContainersLimit(t *testing.T) {
	const containerLimit, inUse, operatorsLimit = 100 << 20, 30 << 20, 1 << 40
	container := fstest.MapFS{"sys/fs/cgroup/memory.max": {Data: []byte("104857600\n")}}
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // as in an edge whose heap has just grown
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
		testutil.Equal(t, fmt.Sprint("the percent at ", liveMiB, " MiB"), gcPercent(liveMiB<<20, nodeGCPercent), want)
	}
}

func TestOpenStreamsDoNotMultiplyAnEdgesHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	waitForPercent := func(want uint64) {
		testutil.Eventually(t, fmt.Sprint("GOGC is ", want), func() bool {
			runtime.GC()
			percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(percent)
			return percent[0].Value.Uint64() == want
		})
	}
	a, _ := newTestEdge(nil)
	a.Endpoints = []string{"http://127.0.0.1:1"}
	testutil.Must(t, withHome(t.Context(), a, nil, func(context.Context, *client.Client) error {
		waitForPercent(clientGCPercent)
		streams := make([]byte, 64<<20)
		waitForPercent(100)
		runtime.KeepAlive(streams)
		waitForPercent(clientGCPercent)
		return nil
	}))
}
