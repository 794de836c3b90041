package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// search is one way to look for faults.
type search struct {
	name  string
	share float64       // of the time, relative to the other searches
	usual time.Duration // about how long a run takes
	run   func(seed uint64, number int) run

	spent                   time.Duration
	started, passed, failed int
}

func (s *search) progress() float64 { return s.spent.Seconds() / s.share }

// properties are the packages with the most tests that make random choices.
var properties = []string{
	"internal/test/invariants", "internal/test/promises", "fsm", "internal/pipeline/membucket", "fsm/catalogfsm", "raftnode/backup",
	"client", "fsm/algorithm", "raftnode/disk", "server/redis", "cluster-test",
}

// fullLength makes the random searches of a package long; see testutil.SoakRounds.
const fullLength = "TEST_SOAK=1"

// compileSearches compiles the test programs once, because linking one takes longer than most runs.
func compileSearches(ctx context.Context) ([]*search, error) {
	sim, err := compile(ctx, "cluster-test/sim", "-overlay", *overlay)
	if err != nil {
		return nil, err
	}
	compat, err := compile(ctx, "cluster-test/compat")
	if err != nil {
		return nil, err
	}
	programs := make([]program, 1+len(properties))
	for i, pkg := range slices.Concat([]string{"cluster-test/faults"}, properties) {
		if programs[i], err = compile(ctx, pkg); err != nil {
			return nil, err
		}
	}
	faults, others := programs[0], programs[1:]
	return []*search{
		{name: "simulation", share: 4, usual: time.Second, run: func(seed uint64, _ int) run {
			seeds := fmt.Sprintf("SIM_SEEDS=%d-%[1]d", seed)
			return run{
				name: fmt.Sprint("seed ", seed), repeat: "make sim " + seeds,
				program: sim, args: []string{"-test.run=^TestSeeds$"}, env: []string{"RLSTORE_" + seeds},
			}
		}},
		{name: "status", share: 1, usual: 5 * time.Second, run: func(seed uint64, _ int) run {
			const tests = "WhatStatusPromises|MembersAreFinal"
			env := fmt.Sprint("TEST_SEED=", 3*seed) // each run uses three seeds
			return run{
				name: fmt.Sprint("seed ", 3*seed), repeat: fmt.Sprintf("%s go test -tags check ./%s -run '%s'", env, sim.pkg, tests),
				program: sim, args: []string{"-test.run=" + tests}, env: []string{env},
			}
		}},
		{name: "bills", share: 1, usual: 15 * time.Second, run: func(seed uint64, _ int) run {
			const tests = "BillsAreRight"
			env := fmt.Sprint("TEST_SEED=", seed)
			return run{
				name: fmt.Sprint("seed ", seed), repeat: fmt.Sprintf("%s go test -tags check ./%s -run %s", env, sim.pkg, tests),
				program: sim, args: []string{"-test.run=" + tests}, env: []string{env},
			}
		}},
		{name: "faults", share: 3, usual: time.Minute, run: func(seed uint64, _ int) run {
			return run{
				name: fmt.Sprint("seed ", seed), repeat: fmt.Sprintf("make faults FAULTS_LENGTH=1m FAULTS_SEED=%d", seed),
				program: faults, args: []string{"-test.v", "-length=1m"}, env: []string{fmt.Sprint("TEST_SEED=", seed)},
			}
		}},
		{name: "logs", share: 1, usual: 10 * time.Second, run: func(seed uint64, _ int) run {
			const count = 200
			seeds := fmt.Sprintf("%d-%d", seed*count, (seed+1)*count-1)
			return run{
				name: "seeds " + seeds, repeat: "go test -tags check ./cluster-test/compat -run RandomLogs -logs " + seeds,
				program: compat, args: []string{"-test.run=RandomLogs", "-logs=" + seeds},
			}
		}},
		{name: "properties", share: 2, usual: 10 * time.Second, run: func(seed uint64, number int) run {
			p, env := others[number%len(others)], fmt.Sprint("TEST_SEED=", seed)
			return run{
				name: fmt.Sprintf("%s, seed %d", p.pkg, seed), repeat: fmt.Sprintf("%s %s go test -tags check ./%s", fullLength, env, p.pkg),
				program: p, env: []string{fullLength, env},
			}
		}},
	}, nil
}

// program is the compiled tests of a package.
type program struct{ pkg, path string }

func compile(ctx context.Context, pkg string, flags ...string) (program, error) {
	p := program{pkg, filepath.Join(*dir, strings.ReplaceAll(pkg, "/", "_")+".test")}
	args := slices.Concat([]string{"test", "-tags=check", "-c", "-vet=off", "-o", p.path}, flags, []string{"./" + pkg})
	if out, err := exec.CommandContext(ctx, "go", args...).CombinedOutput(); err != nil {
		return p, fmt.Errorf("compiling the tests of %s: %w\n%s", pkg, err, out)
	}
	return p, nil
}
