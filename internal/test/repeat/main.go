// Command repeat runs each test in the given packages several times, each time in a new process. This finds failures
// that go test -count hides, because a test's timing differs when it runs alone in a fresh process.
//
// It prints the output of every failed run, followed by the names of the failed tests.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

func main() {
	pattern := flag.String("run", ".", "repeat only the tests that match this `regexp`")
	times := flag.Int("times", 10, "how many processes to start for each test")
	count := flag.Int("count", 1, "how often each of those processes runs its test")
	atOnce := flag.Int("at-once", 4, "how many tests run at the same time")
	busy := flag.Int("busy", 0, "how many busy loops run beside the tests")
	flag.Parse()
	if err := run(*pattern, *times, *count, *atOnce, *busy); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(pattern string, times, count, atOnce, busy int) error {
	if times < 1 || count < 1 || atOnce < 1 {
		return errors.New("-times, -count and -at-once must be at least 1")
	}
	dir, err := os.MkdirTemp("", "rlstore-repeat-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tests, err := findTests(dir, pattern, flag.Args())
	if err != nil {
		return err
	}
	if len(tests) == 0 {
		return fmt.Errorf("no test in %s matches %q", strings.Join(flag.Args(), " "), pattern)
	}
	keepBusy(busy)
	return repeat(os.Stdout, tests, times, count, atOnce)
}

// test is a test function in a compiled package.
type test struct{ program, dir, pkg, name string }

// findTests compiles the tests of some packages into dir, and returns those that match.
func findTests(dir, pattern string, packages []string) (tests []test, _ error) {
	const withTests = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	list, err := output("", "go", append([]string{"list", "-f", withTests}, packages...)...)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(list) {
		pkg, pkgDir, _ := strings.Cut(strings.TrimSpace(line), " ")
		program := filepath.Join(dir, strings.ReplaceAll(pkg, "/", "_")+".test")
		if _, err := output("", "go", "test", "-vet=off", "-c", "-o", program, pkg); err != nil {
			return nil, err
		}
		names, err := output(pkgDir, program, "-test.list", pattern)
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsSeq(names) {
			if strings.HasPrefix(name, "Test") {
				tests = append(tests, test{program, pkgDir, pkg, name})
			}
		}
	}
	return tests, nil
}

func output(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return string(out), nil
}

// keepBusy starts loops that each want a whole CPU, until the process ends.
func keepBusy(loops int) {
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + loops)
	for range loops {
		go func() {
			for n := 0; ; n++ {
			}
		}()
	}
}

// repeat runs each test count times in each round. Its error has a line for each test that has failed.
func repeat(out io.Writer, tests []test, rounds, count, atOnce int) error {
	var mu sync.Mutex // guards out and failures
	failures := map[test]int{}
	var runs errgroup.Group
	runs.SetLimit(atOnce)
	for round := range rounds {
		mu.Lock()
		fmt.Fprintf(out, "...  \tround %d of %d\n", round+1, rounds)
		mu.Unlock()
		for _, t := range tests {
			runs.Go(func() error {
				cmd := exec.Command(t.program, "-test.run", "^"+t.name+"$", "-test.timeout", "10m",
					fmt.Sprint("-test.count=", count))
				cmd.Dir = t.dir
				if text, err := cmd.CombinedOutput(); err != nil {
					mu.Lock()
					defer mu.Unlock()
					failures[t]++
					fmt.Fprintf(out, "%s%s %s: %v\n", text, t.pkg, t.name, err)
				}
				return nil
			})
		}
	}
	_ = runs.Wait() // they return no errors
	fmt.Fprintf(out, "\nran      %d tests, %d times each\n", len(tests), rounds*count)
	var failed []error
	for _, t := range tests {
		if failures[t] > 0 {
			failed = append(failed, fmt.Errorf("FAILED   %s %s, in %d of %d runs", t.pkg, t.name, failures[t], rounds))
		}
	}
	return errors.Join(failed...)
}
