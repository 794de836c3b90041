package replica

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The failed entry and all later ones return the error, and no snapshot is taken.
func TestNothingIsAppliedAfterAFailure(t *testing.T) {
	failure := errors.New("entry 2 has failed")
	for _, failingStep := range []string{"write", "apply"} {
		run := func(step string, index uint64) error {
			if step == failingStep && index == 2 {
				return failure
			}
			return nil
		}
		var lastApplied uint64
		onApply := func(_ uint32, l *raft.Log, _ any) { lastApplied = l.Index }
		m := &raftFSM{
			lock:       semaphore.NewWeighted(1),
			waitStored: func(index uint64) error { return run("write", index) },
			StateMachine: StateMachine{
				Apply: func(index uint64, _ []byte) (any, error) { return nil, run("apply", index) },
			},
			replica: &Replica{cfg: Config{ID: 1, OnApply: onApply, OnFatal: func(error) {}}, metrics: newMetrics(1)},
		}
		for i, want := range []error{nil, failure, failure} {
			committed := committedEntry{m.Apply(&raft.Log{Index: uint64(i + 1)})}
			if err := Await(t.Context(), committed); !errors.Is(err, want) {
				t.Fatalf("%s of entry %d: got %v, want %v", failingStep, i+1, err, want)
			}
		}
		testutil.Equal(t, "the last applied entry", lastApplied, 1)
		if _, err := m.Snapshot(); !errors.Is(err, failure) {
			t.Fatalf("a snapshot after a failed %s: got %v, want %v", failingStep, err, failure)
		}
	}
}

// committedEntry is a [raft.ApplyFuture] with the state machine's response.
type committedEntry struct{ response any }

func (committedEntry) Error() error    { return nil }
func (committedEntry) Index() uint64   { return 0 }
func (e committedEntry) Response() any { return e.response }
