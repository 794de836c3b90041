package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestSeed runs one simulation in this process. RLSTORE_SIM_SEED is its seed, and RLSTORE_SIM_LOG a
// file for the logs of all nodes.
func TestSeed(t *testing.T) {
	seed := uint64(1)
	child := os.Getenv(seedEnv)
	if child != "" {
		var err error
		if seed, err = strconv.ParseUint(child, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	r := Run(t, seed)
	if child != "" {
		_ = json.NewEncoder(os.Stdout).Encode(r.Summary) // for RunSeeds
	}
	if file := os.Getenv("RLSTORE_SIM_LOG"); file != "" {
		if err := os.WriteFile(file, []byte(r.Log), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range r.Violations {
		t.Error(v)
	}
}

// TestSeeds simulates the seeds in RLSTORE_SIM_SEEDS, such as "1-1000", each in its own process.
func TestSeeds(t *testing.T) {
	first, last := seeds(t)
	faults, ops := map[string]int{}, map[string]int{}
	var runs, failed, entries int
	var virtual time.Duration
	start := time.Now()
	RunSeeds(t.Context(), first, last, func(s Summary) {
		runs++
		for k, n := range s.Faults {
			faults[k] += n
		}
		for k, n := range s.Ops {
			ops[k] += n
		}
		entries += s.Entries
		virtual += time.Duration(s.VirtualMS) * time.Millisecond
		if len(s.Violations) > 0 {
			failed++
			t.Errorf("seed %d, digest %s:\n%s\nto run this seed repeatably: make sim SIM_SEEDS=%[1]d-%[1]d",
				s.Seed, s.Digest, strings.Join(s.Violations, "\n"))
		}
		if runs%1000 == 0 {
			fmt.Printf("%d seeds, %d failed, %v\n", runs, failed, time.Since(start).Round(time.Second))
		}
	})
	t.Logf("seeds %d to %d: simulated %d clusters for %v in %v, %d failed; operations %v, %d entries; faults %v",
		first, last, runs, virtual.Round(time.Second), time.Since(start).Round(time.Second), failed, ops, entries, faults)
	if uint64(runs) != last-first+1 {
		t.Errorf("ran only %d simulations", runs)
	}
	if runs < 30 {
		return // too few seeds to cover every fault
	}
	for _, f := range kinds {
		if faults[f.name] == 0 {
			t.Errorf("the fault %s never happened", f.name)
		}
	}
}

// seeds returns the range in RLSTORE_SIM_SEEDS, or the default of `make test`.
func seeds(t *testing.T) (first, last uint64) {
	t.Helper()
	s := os.Getenv("RLSTORE_SIM_SEEDS")
	if s == "" {
		s = "1-40"
	}
	if _, err := fmt.Sscanf(s, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("RLSTORE_SIM_SEEDS is %q; use a range, such as 1-1000", s)
	}
	return first, last
}
