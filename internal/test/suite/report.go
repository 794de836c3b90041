package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const module = "github.com/rlstore/rlstore/"

// event is a line of go test -json.
type event struct{ Action, Package, Test, Output string }

// testID names a test, or with an empty name its package.
type testID struct{ pkg, name string }

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.pkg, module) + " " + id.name)
}

// report prints what go test would print without -v, and counts the results of all steps.
type report struct {
	mu          sync.Mutex
	out         io.Writer
	running     []string // steps and packages
	steps       []step   // that have ended
	failedSteps []string
	passed      int                 // tests, without their subtests
	failed      []string            // tests, and packages that have failed outside of their tests
	skipped     map[string][]string // tests by the reason
}

func newReport(out io.Writer) *report { return &report{out: out, skipped: map[string][]string{}} }

// read handles the output of one step. Lines that are no events, such as a linter's, are passed on.
func (r *report) read(step io.Reader) error {
	running := map[testID][]string{} // what each test has printed so far
	lines := bufio.NewReader(step)
	for {
		line, err := lines.ReadBytes('\n')
		r.mu.Lock()
		if e := (event{}); json.Unmarshal(line, &e) == nil && e.Action != "" {
			r.handle(e, running)
		} else {
			r.print(string(line))
		}
		r.mu.Unlock()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (r *report) handle(e event, running map[testID][]string) {
	id := testID{e.Package, e.Test}
	output, isSubtest := running[id], strings.Contains(e.Test, "/")
	switch {
	case e.Action == "start":
		r.running = append(r.running, id.String())
	case e.Action == "run" || e.Action == "cont":
		running[id] = append(output, "")
	case e.Action == "pause": // it waits to be run, so no failure is its fault
		delete(running, id)
	case e.Action == "build-output":
		r.print(e.Output)
	case e.Action == "output" && !strings.HasPrefix(e.Output, "=== "):
		running[id] = append(output, e.Output)
	case e.Action == "pass" && e.Test == "":
		r.print(output[max(0, len(output)-1):]...) // "ok", with the time
	case e.Action == "pass" && !isSubtest:
		r.passed++
	case e.Action == "skip" && e.Test != "":
		r.skip(id, strings.Join(output, ""))
	case e.Action == "fail" && e.Test == "":
		r.failPackage(id, running)
		r.print(output...)
	case e.Action == "fail":
		r.print(output...)
		if !isSubtest {
			r.failed = append(r.failed, id.String())
		}
	}
	if e.Action == "pass" || e.Action == "skip" || e.Action == "fail" {
		delete(running, id)
		r.stop(id.String())
	}
}

// failPackage names the tests that a panic or a timeout has left without a result. If no test is to blame, as after an
// error of the compiler, it names the package.
func (r *report) failPackage(pkg testID, running map[testID][]string) {
	for id, lines := range running {
		if id.pkg != pkg.pkg || id == pkg {
			continue
		}
		r.print(lines...)
		if !strings.Contains(id.name, "/") {
			r.failed = append(r.failed, id.String()+" (unfinished)")
		}
	}
	if !slices.ContainsFunc(r.failed, func(test string) bool { return strings.HasPrefix(test, pkg.String()+" ") }) {
		r.failed = append(r.failed, pkg.String())
	}
}

var (
	needs       = regexp.MustCompile(`this needs ([^;:\n]+)`)
	otherTarget = regexp.MustCompile(`make \w+ runs this`)
)

// skip notes a skipped test, unless it belongs to another make target.
func (r *report) skip(test testID, output string) {
	if otherTarget.MatchString(output) {
		return
	}
	reason := "for a reason that go test -v shows"
	if need := needs.FindStringSubmatch(output); need != nil {
		reason = "for lack of " + need[1]
	}
	r.skipped[reason] = append(r.skipped[reason], test.String())
}

func (r *report) print(lines ...string) { fmt.Fprint(r.out, strings.Join(lines, "")) }

// stop takes a step or a package off the list of those that are running.
func (r *report) stop(name string) {
	r.running = slices.DeleteFunc(r.running, func(other string) bool { return other == name })
}

// showProgress says what is running, because compiling prints nothing for minutes.
func (r *report) showProgress(elapsed time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, "...  \t%v: %d tests have passed; running: %s\n", elapsed.Round(time.Second), r.passed, list(r.running, 6))
}

func (r *report) startStep(target string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = append(r.running, "make "+target)
}

// step is a make target that has run.
type step struct {
	target    string
	wall, cpu time.Duration
}

func (r *report) addStep(s step, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop("make " + s.target)
	r.steps = append(r.steps, s)
	if err != nil {
		r.failedSteps = append(r.failedSteps, fmt.Sprintf("make %s (%v)", s.target, err))
	}
}

// summarize prints the summary, and reports whether all steps passed.
func (r *report) summarize(took time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintln(r.out)
	for _, s := range r.steps {
		fmt.Fprintf(r.out, "step     %-10s %4.0f s, %4.0f s of CPU time\n", s.target, s.wall.Seconds(), s.cpu.Seconds())
	}
	fmt.Fprintf(r.out, "passed   %d tests in %v\n", r.passed, took.Round(time.Second))
	if len(r.skipped) == 0 {
		fmt.Fprintln(r.out, "skipped  nothing")
	}
	for _, reason := range slices.Sorted(maps.Keys(r.skipped)) {
		fmt.Fprintf(r.out, "skipped  %s: %s\n", reason, list(r.skipped[reason], 1))
	}
	for _, what := range slices.Concat(r.failedSteps, slices.Sorted(slices.Values(r.failed))) {
		fmt.Fprintln(r.out, "FAILED  ", what)
	}
	return len(r.failedSteps) == 0
}

// list names up to most items.
func list(items []string, most int) string {
	switch {
	case len(items) == 0:
		return "none"
	case len(items) > most:
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
	}
	return strings.Join(items, ", ")
}
