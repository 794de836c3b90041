package main

import (
	"flag"
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

func TestMain(m *testing.M) {
	// Scripts mostly wait for elections and timeouts, so run more of them than a small machine has cores.
	flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0))))
	testscript.Main(leakFree{m}, map[string]func(){"rlstore": main, "await-leaders": awaitLeaders})
}

// leakFree makes the tests fail if they leave a goroutine behind.
type leakFree struct{ *testing.M }

func (m leakFree) Run() int {
	code := m.M.Run()
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// startTimeout is how long a cluster may take to start or stop.
const startTimeout = 2 * time.Minute

// newTestApp returns an app with this environment, and the buffers that receive its output.
func newTestApp(env map[string]string) (a *cli.App, stdout, stderr *strings.Builder) {
	stdout, stderr = new(strings.Builder), new(strings.Builder)
	lookup := func(name string) (string, bool) {
		value, ok := env[name]
		return value, ok
	}
	return &cli.App{Stdout: stdout, Stderr: stderr, LookupEnv: lookup}, stdout, stderr
}

// reservations keeps the UDP sockets of freePorts reachable, so that the garbage collector doesn't close them.
var reservations sync.Map

// freePorts finds nine free ports in a row, such as 3451 to 3459, and returns the first,
// which always ends in 1. They are below the kernel's ephemeral range, so other processes
// are unlikely to take them. A UDP socket on the first port keeps other tests away, even in other processes.
func freePorts(t interface{ Fatalf(string, ...any) }) int {
	for first := 2001 + os.Getpid()%300*10; first < 8000; first += 10 {
		reservation, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", first))
		if err != nil {
			continue
		}
		reservations.Store(first, reservation)
		if portsAreFree(first) {
			return first
		}
	}
	t.Fatalf("there are no free ports")
	return 0
}

// portsAreFree reports whether the nine ports starting at first are free.
func portsAreFree(first int) bool {
	for i := range 9 {
		if !process.IsFree(fmt.Sprint("127.0.0.1:", first+i)) {
			return false
		}
	}
	return true
}
