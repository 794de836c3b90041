// Command soak searches for bugs with new seeds and prints each result as it arrives. Run it with make soak.
//
// It divides the time among simulations, billing tests, real clusters with faults, random logs and property tests. Each
// run has a deadline, so a run that hangs doesn't hold up the others. The output of a failed run is saved to a file.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

var (
	length  = flag.Duration("length", time.Hour, "`duration` after which no new run starts")
	workers = flag.Int("workers", 2, "`number` of runs at a time")
	first   = flag.Uint64("seed", 1000+rand.Uint64N(1e9), "`seed` of the first run; each run uses the next")
	dir     = flag.String("dir", "bin/soak", "`directory` for test programs, and for the output of failed runs")
	overlay = flag.String("overlay", "bin/_overlay/overlay.json", "`file` that makes simulations repeatable")
)

// runTimeout is several times what the longest run takes on a busy machine.
const runTimeout = 10 * time.Minute

func main() {
	flag.Parse()
	log.SetFlags(log.Ltime)
	log.SetOutput(os.Stdout)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *dir, err = filepath.Abs(*dir); err != nil {
		log.Fatal(err)
	}
	log.Print("compiling")
	searches, err := compileSearches(ctx)
	if err != nil {
		log.Fatal(err)
	}
	s := &soak{searches: searches, seed: *first}
	end := time.Now().Add(*length)
	var running sync.WaitGroup
	for range *workers {
		running.Go(func() {
			for ctx.Err() == nil && time.Now().Before(end) {
				s.runNext(ctx)
			}
		})
	}
	running.Wait()
	if !s.summarize() {
		os.Exit(1)
	}
}

type soak struct {
	mu       sync.Mutex
	searches []*search
	seed     uint64 // of the next run
}

// runNext does one run of the search that is furthest behind its share.
func (s *soak) runNext(ctx context.Context) {
	s.mu.Lock()
	next := slices.MinFunc(s.searches, func(a, b *search) int { return cmp.Compare(a.progress(), b.progress()) })
	seed := s.seed
	r := next.run(seed, next.started)
	s.seed++
	next.started++
	next.spent += next.usual // so that the other workers don't choose it as well
	s.mu.Unlock()

	start := time.Now()
	out, err := r.execute(ctx)
	took := time.Since(start)
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next.spent += took - next.usual
	if err == nil {
		next.passed++
		log.Printf("ok    %-10s %s (%.1fs)", next.name, r.name, took.Seconds())
		return
	}
	next.failed++
	file := filepath.Join(*dir, fmt.Sprintf("%s-%d.log", next.name, seed))
	if err := os.WriteFile(file, out, 0o600); err != nil {
		log.Printf("%v\n%s", err, out)
	}
	log.Printf("FAIL  %-10s %s: %v; see %s, and repeat it with: %s", next.name, r.name, err, file, r.repeat)
}

// summarize prints the totals, and reports whether all runs passed.
func (s *soak) summarize() bool {
	for _, search := range s.searches {
		log.Printf("%-10s %d passed, %d failed", search.name, search.passed, search.failed)
	}
	return !slices.ContainsFunc(s.searches, func(s *search) bool { return s.failed > 0 })
}

// run is one execution of a test program.
type run struct {
	name, repeat string // repeat is a command for people
	program      program
	args, env    []string
}

func (r run) execute(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.program.path, r.args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints all goroutines
	cmd.WaitDelay = 10 * time.Second
	cmd.Dir, cmd.Env = r.program.pkg, append(os.Environ(), r.env...)
	return cmd.CombinedOutput()
}
