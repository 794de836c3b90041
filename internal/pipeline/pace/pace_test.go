package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const ms = time.Millisecond

// run records batches until the meter has had time to adapt. They take the given times in turn.
func (m *Meter) run(times ...time.Duration) {
	for end := time.Now().Add(memory*times[0] + 3*floorWindow); time.Now().Before(end); {
		for _, took := range times {
			time.Sleep(took)
			m.Record(took)
		}
	}
}

func TestBatchesOverlapOnlyIfTheyWaitForTheWireOrTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		for _, step := range []struct {
			name  string
			times []time.Duration
			want  time.Duration
		}{
			{"a near store", []time.Duration{ms, 3 * ms / 2}, 0},
			{"a far store", []time.Duration{8 * ms, 9 * ms}, 8 * ms},
			{"with a rare pause", []time.Duration{8 * ms, 100 * ms, 9 * ms, 9 * ms}, 8 * ms},
			{"with a slow disk", []time.Duration{8 * ms, 12 * ms, 16 * ms}, 8 * ms},
			{"without enough processors", []time.Duration{8 * ms, 20 * ms, 30 * ms, 40 * ms}, 0},
			{"with enough again", []time.Duration{8 * ms}, 8 * ms},
			{"with a load that creeps up", []time.Duration{15 * ms}, 8 * ms},
			{"a store that has moved away", []time.Duration{80 * ms}, 80 * ms},
			{"a store that hardly answers", []time.Duration{time.Second}, 0},
			{"a near store again", []time.Duration{ms}, 0},
		} {
			m.run(step.times...)
			testutil.Equal(t, step.name, m.Trip(), step.want)
		}
	})
}

func TestOnlyTheFirstBatchesStartTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		const trip = 10 * ms
		start, woken := time.Now(), make(chan bool)
		wake := func() { woken <- true }
		for inFlight := range Max {
			for !g.IsDue(trip, inFlight, wake) {
				<-woken
			}
			g.Start()
			testutil.Equal(t, "the start", time.Since(start), time.Duration(max(0, inFlight+1-eager))*trip/perTrip)
		}
		time.Sleep(trip)
		testutil.Equal(t, "one more is due", g.IsDue(trip, Max, wake), false)
	})
}
