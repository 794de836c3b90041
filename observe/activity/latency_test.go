package activity

import (
	"context"
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// twoNodes returns a cluster in which n1 can query n2.
func twoNodes(t *testing.T) (n1, n2 *Cluster) {
	n1 = &Cluster{NodeID: "n1", Recorder: NewRecorder(Config{})}
	n2 = &Cluster{NodeID: "n2", Recorder: NewRecorder(Config{})}
	mustEncode := func(v any) json.RawMessage {
		text, err := json.Marshal(v)
		testutil.Must(t, err)
		return text
	}
	n1.QueryPeers = func(ctx context.Context, q any) (map[string]json.RawMessage, []string) {
		answer, err := n2.Answer(ctx, mustEncode(q))
		testutil.Must(t, err)
		return map[string]json.RawMessage{"n2": mustEncode(answer)}, nil
	}
	return n1, n2
}

func wantPercentiles(t *testing.T, what string, got *api.Latency, takes []time.Duration) {
	t.Helper()
	slices.Sort(takes)
	for percent, us := range map[int]int64{50: got.P50US, 99: got.P99US} {
		want := takes[(len(takes)*percent+99)/100-1]
		if math.Abs(float64(us)/float64(want.Microseconds())-1) > .05 {
			t.Errorf("%s: percentile %d is %d µs, want %v", what, percent, us, want)
		}
	}
}

// The nodes and the steps differ so much that an average of their percentiles would be far off.
func TestPercentilesAreThoseOfAllTakesOfAllNodes(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := twoNodes(t)
		steps := make([][]time.Duration, stepsPerHour+30) // laps the ring
		for i := range steps {
			for _, node := range []*Cluster{n1, n2} {
				typical := 100 * time.Microsecond << rng.IntN(14)
				for range 1 + rng.IntN(20) {
					now, took, takes := time.Now(), typical+time.Duration(rng.Int64N(int64(typical))), 1+rng.IntN(9)
					node.Recorder.service.addDecided(now.Add(-took), now, uint64(takes))
					node.Recorder.Traffic.add(now, "api", api.Counts{Takes: uint64(takes)})
					steps[i] = append(steps[i], slices.Repeat([]time.Duration{took}, takes)...)
				}
			}
			time.Sleep(api.TrafficStep)
		}
		got, steps := n1.TrafficWithLatency(t.Context()), steps[30:]
		testutil.Equal(t, "the number of latencies", len(got.Latency), len(steps))
		for i, takes := range steps {
			wantPercentiles(t, "a point", got.Latency[i], takes)
		}
		lastMinute := slices.Concat(steps[stepsPerHour-stepsPerMinute:]...)
		wantPercentiles(t, "the last minute", got.LatencyLastMinute, lastMinute)
	})
}

func TestOnlyTakesFailAndOnlyIfTheClusterIsToBlame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := twoNodes(t)
		var w multibudget.Writer
		holds := map[wire.Kind]*wire.HoldArgs{wire.Lease: {ID: wire.RandomHoldID("k"), TTLMS: 1000}}
		for _, kind := range []wire.Kind{wire.Take, wire.Peek, wire.Refund, wire.Lease} {
			w.Add(&multibudget.Request{Op: wire.Op{Kind: kind, Key: "k", Cost: 1, Hold: holds[kind]}, Policy: "api"})
		}
		b := w.Batch
		for _, code := range []api.Code{api.NoLeader, api.Overloaded, api.OutcomeUnknown,
			api.NotLeader, api.TooManyRequests, api.InvalidRequest, api.Forbidden} {
			problem := api.NewProblem(code, "")
			n1.Recorder.Failed(api.Caller{}, &b, problem)
			reply := wire.BeginReply(nil, b.N, api.Commit{})
			for range b.N {
				reply = wire.AppendError(reply, problem)
			}
			n2.Recorder.Answered(api.Caller{}, &b, wire.FinishReply(reply, 0, nil), time.Now())
		}
		time.Sleep(2 * api.TrafficStep)

		got := n1.TrafficWithLatency(t.Context())
		if !slices.Equal(got.Failed, []uint64{6, 0}) || !slices.Equal(got.Latency, []*api.Latency{nil, nil}) {
			t.Errorf("got the failures %v and the latencies %v, want 6 and 0, and no latency", got.Failed, got.Latency)
		}
		testutil.Equal(t, "the points", len(got.Points), 2)
		testutil.Equal(t, "the points without latency", len(n1.Traffic(t.Context(), "", nil).Points), 0)
	})
}

func TestABatchThatAGoClientRepeatsFailsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, _ := twoNodes(t)
		var w multibudget.Writer
		w.Add(&multibudget.Request{Op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}, Policy: "api"})
		for _, w.Session.Seq = range []uint64{1, 2, 1, 2, 1} {
			n1.Recorder.Failed(api.Caller{}, &w.Batch, api.NewProblem(api.NoLeader, ""))
		}
		time.Sleep(api.TrafficStep)
		testutil.Equal(t, "failed takes", n1.TrafficWithLatency(t.Context()).Failed[0], 2)
	})
}
