package batcher

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/pace"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// eager is how many overlapping batches start without gathering calls.
const eager = 4

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func randomLoad(r *rand.Rand) load {
	return load{
		queued: r.IntN(4), queuedOps: oneOf(r, 1, largeQueue-1, largeQueue, floodOps),
		inFlight:    oneOf(r, 0, 1, 2, 3, eager, pace.Max-1, pace.Max, maxOverlapping),
		inFlightOps: oneOf(r, 0, largeQueue), starting: r.IntN(3), hasWorker: r.IntN(2) == 0,
		isExclusive: r.IntN(2) == 0, isBlocked: r.IntN(2) == 0, mayOverlap: r.IntN(2) == 0,
		maxInFlight: r.IntN(4), places: oneOf(r, 0, 2, 8, maxOverlapping),
		farTrip: oneOf(r, 0, Far), meterTrip: oneOf(r, 0, 5*time.Millisecond),
	}
}

func TestAnIdleSenderSendsWhateverItsLimits(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 5000 {
		l := randomLoad(r)
		got, _ := l.next()
		isIdle := l.inFlight == 0 && l.starting == 0
		if isIdle && l.queued > 0 && got != sendNow {
			t.Fatalf("%+v: the queue is stuck", l)
		}
		if (l.queued == 0 || l.inFlight >= maxOverlapping) && got != awaitEvent {
			t.Fatalf("%+v: action %d, want to wait", l, got)
		}
	}
}

func TestAQueueAlwaysHasSomethingToWakeIt(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	const ms = time.Millisecond
	for range 20 {
		responses := make(script, 40)
		for i := range responses {
			responses[i] = oneOf(r, response{}, response{}, lost, response{batch: api.NoLeader})
			responses[i].wait = oneOf(r, 0, 5*ms, 20*ms, 3*slowAfter)
		}
		withCluster(t, responses, func(t *testing.T, f *fakeCluster) {
			roundTrip := oneOf(r, 0, Far)
			places := oneOf(r, 0, 8, maxOverlapping)
			f.MaxInFlight = 1 + r.IntN(2)
			f.RoundTrip = func(uint32) time.Duration { return roundTrip }
			f.Places = func(uint32) int { return places }
			var patient []func(time.Duration) string
			for range 50 {
				switch r.IntN(5) {
				case 0:
					time.Sleep(oneOf(r, ms, 10*ms, slowAfter))
				case 1:
					f.take("leaves")(oneOf(r, 0, ms))
				default:
					patient = append(patient, f.take("stays"))
				}
				checkQueue(t, f.ForShard(1))
				synctest.Wait()
				checkQueue(t, f.ForShard(1))
			}
			for _, outcome := range patient {
				testutil.Equal(t, "outcome", outcome(time.Hour), "allowed")
			}
		})
	}
}

func checkQueue(t *testing.T, s *Sender) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	ops := 0
	for _, b := range s.queue {
		ops += b.ops
	}
	testutil.Equal(t, "queued operations", s.queuedOps, ops)
	if len(s.queue) > 0 && len(s.inFlight)+s.startingWorkers == 0 {
		t.Fatalf("%+v: the queue is stuck", s.load())
	}
}

func TestAWatchDoesNotDelayAGatheringBatch(t *testing.T) {
	responses := script{{wait: time.Millisecond}}
	for range pace.Max {
		responses = append(responses, response{wait: time.Second})
	}
	withCluster(t, responses, func(t *testing.T, f *fakeCluster) {
		f.MaxInFlight = 2
		began := time.Now()
		f.RoundTrip = func(uint32) time.Duration { return min(Far, 100*time.Since(began)) } // far after the first batch
		first := f.take("first")
		synctest.Wait()
		f.take("starts a watch")
		first(time.Hour)
		for range eager {
			synctest.Wait()
			f.take("k")
		}
		for _, want := range []int{1 + eager, 2 + eager} {
			synctest.Wait()
			f.mu.Lock()
			sent := len(f.sent)
			f.mu.Unlock()
			testutil.Equal(t, "batches sent", sent, want)
			time.Sleep(Far / 10)
		}
	})
}
