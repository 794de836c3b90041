// Command overlay makes simulations repeatable. It writes an overlay for the go command that patches a few lines of the
// Go runtime, so that goroutines are never preempted and RLSTORE_SIM_SEED determines every random choice, such as the
// case that a select picks or the iteration order of a map. With one CPU and no garbage collection, a seed then
// reproduces the same run about four times out of five.
//
//	go run ./cluster-test/sim/overlay -o bin/_overlay
//	go test -tags check -overlay bin/_overlay/overlay.json ./cluster-test/sim
//
// It fails if those lines differ in the installed version of Go.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// change replaces text in a file of package runtime. The text must occur exactly once.
type change struct{ file, old, new string }

var changes = []change{
	{"rand.go", `	globalRand.state.Init(*seed)
`, `	clear(seed[:]) // so that hashes and addresses are the same in every process
	seed[0] = 1
	globalRand.state.Init(*seed)
`},
	{"rand.go", `func rand() uint64 {
`, `func rand() uint64 {
	if true {
		return simulatedRand()
	}
`},
	// Other uses of cheaprand don't affect the simulation.
	{"select.go", `		j := cheaprandn(uint32(norder + 1))
`, `		j := uint32(simulatedRand() % uint64(norder+1))
`},
	{"time.go", `			t.rand = cheaprand()
`, `			t.rand = uint32(simulatedRand())
`},
	{"sema.go", `	s.ticket = cheaprand() | 1
`, `	s.ticket = uint32(simulatedRand()) | 1
`},
	{"rand.go", `// rand32 is uint32(rand()), called from compiler-generated code.
`, `// simulatedState needs no lock, because there is only one processor.
var simulatedState uint64

// simulatedRand is a step of wyrand.
//
//go:nosplit
func simulatedRand() uint64 {
	simulatedState += 0xa0761d6478bd642f
	hi, lo := bits.Mul64(simulatedState, simulatedState^0xe7037ed1a0b428db)
	return hi ^ lo
}

// simulatedSeed begins a simulation.
func simulatedSeed() {
	simulatedState = 0
	for _, c := range gogetenv("RLSTORE_SIM_SEED") {
		simulatedState = simulatedState*10 + uint64(c-'0')
	}
	// The scheduler checks its global queue every 61 ticks.
	getg().m.p.ptr().schedtick = 0
}

// rand32 is uint32(rand()), called from compiler-generated code.
`},
	{"synctest.go", `	gp.bubble = bubble
	defer func() {
`, `	simulatedSeed()
	gp.bubble = bubble
	defer func() {
`},
	// Don't preempt goroutines, because that depends on how busy the machine is.
	{"proc.go", `func retake(now int64) uint32 {
`, `func retake(now int64) uint32 {
	if true {
		return 0
	}
`},
}

func main() {
	out := flag.String("o", "", "`directory` for the overlay")
	flag.Parse()
	if err := write(*out); err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

// write writes the changed files and overlay.json to the directory out.
func write(out string) error {
	if out == "" {
		return fmt.Errorf("-o is missing")
	}
	out, err := filepath.Abs(out)
	if err != nil {
		return err
	}
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return err
	}
	files := map[string]string{} // by path, changed
	for _, c := range changes {
		path := filepath.Join(strings.TrimSpace(string(goroot)), "src", "runtime", c.file)
		text, ok := files[path]
		if !ok {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text = string(b)
		}
		if n := strings.Count(text, c.old); n != 1 {
			return fmt.Errorf("%s doesn't support %s: it has these lines %d times instead of once:\n%s",
				path, runtime.Version(), n, c.old)
		}
		files[path] = strings.Replace(text, c.old, c.new, 1)
	}
	if err := os.MkdirAll(out, 0o777); err != nil {
		return err
	}
	replace := map[string]string{}
	for path, text := range files {
		copied := filepath.Join(out, filepath.Base(path))
		if err := os.WriteFile(copied, []byte(text), 0o666); err != nil {
			return err
		}
		replace[path] = copied
	}
	b, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "overlay.json"), b, 0o666)
}
