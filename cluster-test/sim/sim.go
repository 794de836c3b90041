package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/test/evidence"
	"github.com/rlstore/rlstore/internal/wire"
)

// callerMemory is how much memory a shard has for the records of callers. It is so small that greedy
// callers can use up their share, and ten times what another caller needs.
const callerMemory = 1 << 20

// Summary describes a simulation.
type Summary struct {
	Faults  map[string]int
	Ops     map[string]int // see [check.History.Counts]
	Virtual time.Duration
	Digest  string // hash of the history and the applied entries; equal for identical runs
}

// plantedFaultEnv, if set, falsifies one response in the history, to test what a failed simulation leaves behind.
const plantedFaultEnv = "RLSTORE_SIM_PLANTED_FAULT"

// Run runs the simulation of a seed, and fails the test if anything goes wrong. It then saves the checker's input and
// the log as [evidence]. log has the output of all nodes and faults.
func Run(t *testing.T, seed uint64) (s Summary, log []byte) {
	// Cluster ids and client sessions come from crypto/rand.
	cryptotest.SetGlobalRandom(t, seed)
	var w *world
	hasPassed := false
	defer func() { // also after a panic or t.Fatal
		if !hasPassed && w != nil {
			evidence.Save(t, "nodes.log", w.log.buf.Bytes())
		}
	}()
	func() {
		defer ignoreRaftLeaks()
		synctest.Test(t, func(*testing.T) {
			w = newWorld(t, seed) // the outer t, so that the checks below run after a failure, too
			w.run()
			s.Virtual = time.Since(w.start)
		})
	}()
	lost := w.forgetLostEntries()
	in := check.Input{
		History: w.load.Journal.History(), Replicas: w.replicas, Instances: w.callers + len(w.replicas),
		CallerMemory: callerMemory,
		Slack:        s.Virtual * maxDrift / 1_000_000, // the lead of the fastest clock
	}
	if os.Getenv(plantedFaultEnv) != "" {
		plantFault(in.History)
	}
	w.checkSnapshots()
	check.Verify(t, in)
	hasPassed = !t.Failed()
	s.Faults, s.Ops, s.Digest = w.counts, in.History.Counts(), digest(in)
	s.Ops["lost with the power"], s.Ops[overlappingCalls] = lost, int(w.overlaps.Load())
	s.Ops[fullCalls], s.Ops[refusedCalls] = int(w.pipelines.full.Load()), int(w.pipelines.refused.Load())
	return s, w.log.buf.Bytes()
}

// plantFault changes the remaining tokens in the response to the first plain take that a shard has allowed.
func plantFault(h *check.History) {
	i := slices.IndexFunc(h.Ops, func(op *check.Op) bool {
		isAllowed := op.Outcome == check.Done && op.Answer.Allowed && op.Answer.Source == api.SourceStore
		return isAllowed && op.Kind == wire.Take && op.Also == nil
	})
	h.Ops[i].Answer.Remaining++
}

// ignoreRaftLeaks recovers from synctest's panic about goroutines that are still running, if
// all of them wait for the Raft library, which sometimes never answers ("lost answers" in
// raftnode/README.md).
func ignoreRaftLeaks() {
	p := recover()
	if p == nil {
		return
	}
	if !strings.Contains(fmt.Sprint(p), "blocked goroutines remain") {
		panic(p)
	}
	stacks := make([]byte, 16<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		head, _, _ := strings.Cut(stack, "\n")
		if strings.Contains(head, "synctest bubble") && !strings.Contains(stack, "raftnode/replica.Await.func1") {
			panic(p)
		}
	}
}

func digest(in check.Input) string {
	h := sha256.New()
	if err := json.NewEncoder(h).Encode(in); err != nil {
		panic(err)
	}
	return hex.EncodeToString(h.Sum(nil))[:16]
}
