package main

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/testutil"
)

// TestMain makes the test binary work as a node or as callers.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "node" || os.Args[1] == "callers") {
		os.Exit(run(os.Args[1:]))
	}
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(process.Spawner))
}

// A short run with random faults. TEST_SEED sets the seed.
func TestEveryAnswerFollowsFromTheLog(t *testing.T) {
	seed := testutil.Seed(t)
	dir := t.TempDir()
	r, err := oneRun(t.Context(), newPlan(seed, 25*time.Second), options{dir: filepath.Join(dir, "run"), log: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", &r)
	for _, v := range r.Violations {
		t.Error(v)
	}
	if len(r.Faults) == 0 {
		t.Error("there were no faults")
	}
}

func TestTheSameSeedGivesTheSamePlan(t *testing.T) {
	seed := testutil.Seed(t)
	a, b := newPlan(seed, 2*time.Minute), newPlan(seed, 2*time.Minute)
	if !reflect.DeepEqual(a, b) {
		t.Errorf("the same seed gives two plans:\n%+v\n%+v", a, b)
	}
	if c := newPlan(seed+1, 2*time.Minute); reflect.DeepEqual(a.Steps, c.Steps) {
		t.Error("another seed gives the same faults")
	}
	seen := map[string]bool{}
	for _, s := range a.Steps {
		seen[s.Kind] = true
		if s.At+s.Lasts > a.Length+a.Length/6 || s.Lasts < 0 {
			t.Errorf("%s starts at %v and lasts %v, but the run lasts %v", s.Kind, s.At, s.Lasts, a.Length)
		}
	}
	for _, f := range kinds {
		if !seen[f.kind] {
			t.Errorf("a plan of two minutes has no %s", f.kind)
		}
	}
}
