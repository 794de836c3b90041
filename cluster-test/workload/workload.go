// Package workload sends random requests to a cluster, and records them in a [Journal] for package check.
// The simulation and the fault runs both use it.
package workload

import (
	"context"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// Workload is what all callers share.
type Workload struct {
	Policies Policies
	Journal  *Journal
	Nodes    func() []string                  // returns the host:port of each node's API
	Pace     time.Duration                    // average pause of a caller
	Patient  bool                             // callers never give up on an answer early
	Errorf   func(format string, args ...any) // reports a violation that package check can't see

	// OnOverrideEdit is for a test that has no logs, and can be nil. If it is set, no override expires during a run.
	OnOverrideEdit func(OverrideEdit)
}

// NewCaller returns a caller. id must be unique in the run. Callers can share both clients.
func (w *Workload) NewCaller(id int, rng *rand.Rand, cl *send.Client, hc *http.Client) *Caller {
	return &Caller{w: w, id: id, rng: rng, cl: cl, http: hc, banned: map[string][]api.OverrideID{}}
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// upTo returns a random duration below d.
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
