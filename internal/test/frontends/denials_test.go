package frontends

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachWayRepeatsAFrequentDenialWithoutTheStore(t *testing.T) {
	eachWay(t, append(peekingWays[:len(peekingWays):len(peekingWays)], frontends...),
		func(t *testing.T, _ way, c *cluster, send func(call) answer) {
			admin := c.client(t)
			const doc = "{remember_denials: 10s, limits: [{rate: 1, per: 24h}]}"
			_, err := admin.PutPolicyYAML(t.Context(), "closed", []byte(doc))
			testutil.Must(t, err)
			index := func() uint64 {
				s, err := admin.Peek(t.Context(), "closed", "other")
				testutil.Must(t, err)
				return s.Commit.Index
			}
			for _, key := range []string{"{k}empty", "{k}banned"} {
				take := call{route: "take", cost: 1, budgets: []api.Budget{{Policy: "closed", Key: key}}}
				for range 6 {
					send(take)
				}
				before := index()
				for range 100 {
					want(t, key, send(take), "denied by remembered")
				}
				// A remote service also peeks by itself, to check its store and its policies.
				testutil.Between(t, key+": the log entries since", index()-before, 1, 20)
			}
		})
}

func TestAFloodOfKeysNeedsBoundedMemoryAndKeepsNoFrequentOneOut(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	var denials localdecide.Denials[int]
	before, repeated := heap(), 0
	for i := range 1_000_000 {
		now, take := time.Duration(i)*10*time.Microsecond, localdecide.Take{Policy: "p", Key: fmt.Sprint(i), Cost: 1}
		if i > 500_000 && i%1000 == 0 {
			take.Key = "frequent"
		}
		if _, _, ok := denials.Repeat(take, now, func(*int) bool { return true }); ok {
			testutil.Equal(t, "the key of a repeated denial", take.Key, "frequent")
			repeated++
			continue
		}
		denials.Add(take, localdecide.Denial[int]{Sent: now, Received: now, Wait: time.Hour, RememberFor: 10 * time.Second})
	}
	testutil.Between(t, "the repeated denials", repeated, 400, 500)
	testutil.Between(t, "the bytes", heap()-before, -20<<20, 20<<20)
	runtime.KeepAlive(&denials)
}

func TestOldRepetitionsAreNotReportedAsNew(t *testing.T) {
	for after, want := range map[time.Duration]uint32{20 * time.Second: 7, time.Minute: 0} {
		var denials localdecide.Denials[int]
		take, always := localdecide.Take{Policy: "p", Key: "k", Cost: 1}, func(*int) bool { return true }
		for range 5 {
			denials.Add(take, localdecide.Denial[int]{Wait: time.Hour, RememberFor: time.Second})
		}
		for range 7 {
			denials.Repeat(take, 0, always)
		}
		_, unreported, _ := denials.Repeat(take, after, always)
		testutil.Equal(t, fmt.Sprint("the report after ", after), unreported, want)
	}
}
