package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/workload"
	"github.com/rlstore/rlstore/fsm"
)

// recordBytes is how much memory a shard has for the records of callers. It is so small that greedy
// callers can use up their share, and ten times what another caller needs.
const recordBytes = 1 << 20

func init() { fsm.MaxQuotaBytes = recordBytes }

// Result is the result of one simulation.
type Result struct {
	Summary
	History  *check.History
	Replicas []*check.Replica
	Log      string // the logs of all nodes and faults
}

// Run runs the simulation of a seed.
func Run(t *testing.T, seed uint64) *Result {
	// Cluster ids and client sessions come from crypto/rand.
	cryptotest.SetGlobalRandom(t, seed)
	r := &Result{}
	var w *world
	func() {
		defer ignoreRaftLeaks()
		synctest.Test(t, func(t *testing.T) {
			w = newWorld(seed)
			w.run()
			r.VirtualMS = time.Since(w.start).Milliseconds()
		})
	}()
	r.Seed, r.Faults, r.History, r.Log = seed, w.counts, &check.History{}, w.log.buf.String()
	var err error
	if r.Violations, err = workload.ReadJournal(&w.recorded, r.History); err != nil {
		t.Fatal(err)
	}
	r.Replicas, r.Ops = w.replicas, r.History.Counts()
	for _, log := range check.Logs(w.replicas) {
		r.Entries += len(log)
	}
	r.Digest = r.digest()
	err = check.Check(check.Input{
		History: r.History, Replicas: r.Replicas, Slack: w.slack(time.Duration(r.VirtualMS) * time.Millisecond),
		Instances: w.callers + len(w.replicas),
	}).Err()
	if err != nil {
		r.Violations = append(r.Violations, err.Error())
	}
	r.Violations = append(r.Violations, w.checkSnapshots(r.Replicas)...)
	return r
}

// ignoreRaftLeaks recovers from synctest's panic about goroutines that are still running, if
// all of them wait for the Raft library, which sometimes never answers ("lost answers" in
// docs/raft.md).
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
		if strings.Contains(head, "synctest bubble") && !strings.Contains(stack, "raftnode/replica.errorChan.func1") {
			panic(p)
		}
	}
}

// slack is how far cluster time may run ahead of real time, because of the fastest clock.
func (w *world) slack(virtual time.Duration) time.Duration {
	return virtual * maxDrift / 1_000_000
}

// digest returns a hash of the history and of everything that the nodes applied.
func (r *Result) digest() string {
	h := sha256.New()
	if err := json.NewEncoder(h).Encode([]any{r.History, r.Replicas}); err != nil {
		panic(err)
	}
	return hex.EncodeToString(h.Sum(nil))[:16]
}
