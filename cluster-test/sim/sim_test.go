//go:build check

package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/test/evidence"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// seedEnv is the environment variable with the seed of TestSeed. The overlay reads it, too.
const seedEnv = "RLSTORE_SIM_SEED"

// TestSeed runs one simulation in this process, and prints its summary as a line of JSON. If RLSTORE_SIM_LOG is
// set, it saves the logs of all nodes in that file.
func TestSeed(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv(seedEnv), "1"), 10, 64)
	testutil.Must(t, err)
	summary, log := Run(t, seed)
	testutil.Must(t, json.NewEncoder(os.Stdout).Encode(summary))
	if file := os.Getenv("RLSTORE_SIM_LOG"); file != "" {
		testutil.Must(t, os.WriteFile(file, log, 0o600))
		fmt.Println("the logs of all nodes are in", file)
	}
}

const advice = `A seed doesn't always give the same run. See "Reproduce a failure" in cluster-test/sim/README.md.`

// TestSeeds simulates the seeds in RLSTORE_SIM_SEEDS, such as "1-1000", each in its own process.
func TestSeeds(t *testing.T) {
	var first, last uint64
	seeds := cmp.Or(os.Getenv("RLSTORE_SIM_SEEDS"), "2-4") // TestSeed has seed 1
	if _, err := fmt.Sscanf(seeds, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("RLSTORE_SIM_SEEDS is %q; use a range, such as 1-1000", seeds)
	}
	var mu sync.Mutex // guards total
	total := Summary{Faults: map[string]int{}, Ops: map[string]int{}}
	var runs errgroup.Group
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for seed := first; seed <= last; seed++ {
		runs.Go(func() error {
			s, err := runInChild(t.Context(), seed, evidence.New(fmt.Sprint("seed-", seed)))
			if err != nil {
				t.Errorf("seed %d: %v\n%s", seed, err, advice)
			} else {
				t.Logf("seed %d: ok", seed)
			}
			mu.Lock()
			defer mu.Unlock()
			for kind, n := range s.Faults {
				total.Faults[kind] += n
			}
			for kind, n := range s.Ops {
				total.Ops[kind] += n
			}
			total.Virtual += s.Virtual
			return nil
		})
	}
	_ = runs.Wait()
	simulated := total.Virtual.Round(time.Second)
	t.Logf("seeds %s: simulated %v; operations %v; faults %v", seeds, simulated, total.Ops, total.Faults)
	if last-first+1 < 30 {
		return // too few seeds to cover every fault
	}
	for _, f := range slices.Concat(kinds, growth, []fault{missedGrowth, calm, {name: forcedElection}}) {
		if total.Faults[f.name] == 0 {
			t.Errorf("the fault %s never happened", f.name)
		}
	}
	for _, calls := range []string{overlappingCalls, fullCalls, refusedCalls} {
		if total.Ops[calls] == 0 {
			t.Errorf("no pipeline to a follower ever had %s", calls)
		}
	}
	if total.Ops["from "+api.SourceRemembered] == 0 {
		t.Error("no take was answered with a cached denial")
	}
	for _, s := range steps {
		if last-first+1 >= 500 && total.Faults[s.faultName()] == 0 {
			t.Errorf("no node crashed at the step %s", s)
		}
	}
}

// The rule is in raftnode/replica/log_loss.go.
func TestTheSimulationFailsWithoutTheVotingRule(t *testing.T) {
	testutil.SoakOnly(t)
	t.Setenv(noVotingRuleEnv, "1")
	expected := evidence.Dir(t.TempDir())
	runs, ctx := errgroup.WithContext(t.Context())
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for seed := uint64(1); seed <= 500 && ctx.Err() == nil; seed++ {
		runs.Go(func() error {
			_, err := runInChild(t.Context(), seed, expected)
			if text := fmt.Sprint(err); strings.Contains(text, "replicas differ") || strings.Contains(text, "is lost") {
				return fmt.Errorf("seed %d: %w", seed, err)
			}
			return nil
		})
	}
	if found := runs.Wait(); found == nil {
		t.Error("no simulation found replicas that differ, or a loss that is not allowed")
	} else {
		t.Logf("%.300v", found)
	}
}

func TestAFailedSeedKeepsItsEvidenceAndTheCheckerFindsTheSameInIt(t *testing.T) {
	t.Setenv(plantedFaultEnv, "1")
	dir := t.TempDir()
	_, err := runInChild(t.Context(), 1, evidence.Dir(dir))
	testutil.Contains(t, "the error", fmt.Sprint(err), dir, string(check.WrongAnswer))
	read := func(name string) string { return testutil.ReadFile(t, filepath.Join(dir, name)) }
	testutil.Contains(t, "the child's output", read("output.txt"), "--- FAIL: TestSeed", string(check.WrongAnswer))
	testutil.Contains(t, "the log", read("nodes.log"), "n1", "n2", "n3")

	in, err := check.Load(dir)
	testutil.Must(t, err)
	found := check.Check(in)
	testutil.Contains(t, "the violations", found.String(), string(check.WrongAnswer))
	testutil.Equal(t, "the violations in the saved input", found.String(), read("violations.txt"))
}

// hangTimeout is the real time after which a simulation is stopped. One takes about a second, so
// even on a slow machine, it must have a deadlock.
const hangTimeout = 10 * time.Minute

// runInChild runs TestSeed in a new process. After a failure, dir has that process's evidence and its whole output.
func runInChild(ctx context.Context, seed uint64, dir evidence.Dir) (s Summary, err error) {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestSeed$")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints all goroutines
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", seedEnv, seed), evidence.Env+"="+string(dir))
	// A second CPU or garbage collection would make the run unrepeatable; see the overlay.
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=1500MiB")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = errors.Join(err, dir.Save("output.txt", out))
		return s, fmt.Errorf("%w; the evidence is in %s:\n%.20000s", err, dir, out)
	}
	for line := range bytes.Lines(out) {
		if json.Unmarshal(line, &s) == nil {
			return s, nil
		}
	}
	return s, fmt.Errorf("there is no summary in the output:\n%s", out)
}
