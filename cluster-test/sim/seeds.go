package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// Summary is what a simulation prints, as one line of JSON.
type Summary struct {
	Seed       uint64         `json:"seed"`
	Violations []string       `json:"violations,omitempty"`
	Faults     map[string]int `json:"faults"`
	Ops        map[string]int `json:"ops"` // by outcome
	Entries    int            `json:"entries"`
	VirtualMS  int64          `json:"virtual_ms"`
	Digest     string         `json:"digest"` // hash of the history and the applied entries; equal for identical runs
}

// hangTimeout is the real time after which a simulation is stopped. One takes about a second, so
// even on a slow machine, it must have a deadlock.
const hangTimeout = 10 * time.Minute

// seedEnv is the environment variable with the seed for a child process.
const seedEnv = "RLSTORE_SIM_SEED"

// RunSeeds simulates the seeds first to last, each in its own process, and calls done with one
// summary at a time. If a process fails, that is a violation.
func RunSeeds(ctx context.Context, first, last uint64, done func(Summary)) {
	var mu sync.Mutex
	var runs errgroup.Group
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for seed := first; seed <= last && ctx.Err() == nil; seed++ {
		runs.Go(func() error {
			s := runSeed(ctx, seed)
			mu.Lock()
			defer mu.Unlock()
			done(s)
			return nil
		})
	}
	_ = runs.Wait()
}

func runSeed(ctx context.Context, seed uint64) Summary {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestSeed$")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints all goroutines
	cmd.WaitDelay = 10 * time.Second
	// A second processor or garbage collection would make the run unrepeatable; see the overlay.
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", seedEnv, seed), "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=1500MiB")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	for line := range bytes.Lines(out.Bytes()) {
		var s Summary
		if line[0] == '{' && json.Unmarshal(line, &s) == nil && err == nil {
			return s
		}
	}
	const most = 20_000
	output := append(out.Bytes(), errs.Bytes()...)
	return Summary{Seed: seed, Violations: []string{fmt.Sprintf("the process ended with %v:\n%s",
		err, output[:min(most, len(output))])}}
}
