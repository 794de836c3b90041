package catalogfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestUntilGoesByTheTimeOfDay(t *testing.T) {
	const minute = int64(time.Minute)
	noon := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC).UnixNano()
	until := noon + 60*minute
	m := New()
	send := func(timestamp int64, clock Clock, cmd Command) {
		t.Helper()
		if res := applyNext(t, m, uint64(timestamp), cmd.WithClock(m.View(), clock)); res.Err != nil {
			t.Fatal(res.Err)
		}
		m = restart(t, m)
	}
	send(1, Clock{}, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: header.Newest, Secret: []byte("0123456789abcdef")}})
	send(1, Clock{}, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 1)}})
	send(minute, Clock{Wall: noon}, Command{EditOverrides: &EditOverrides{Policy: "p", Put: []api.Override{
		{Key: "until", Action: api.ActionBan, TTL: 1, Until: fmt.Sprint(until)},
		{Key: "ttl", Action: api.ActionDeny, TTL: api.Duration(time.Hour)},
	}}})
	revision := m.View().Policy("p").Doc.Revision

	// All nodes were down for 40 minutes.
	testutil.Equal(t, "the clocks have drifted", m.View().HasDrifted(noon+41*minute, uint64(2*minute)), true)
	send(2*minute, Clock{Wall: noon + 41*minute}, Command{Expire: &Expire{}})
	testutil.Equal(t, "the next expiry", m.View().NextExpiry(), uint64(21*minute))
	send(21*minute, Clock{Wall: until - 1}, Command{Expire: &Expire{}})
	send(21*minute, Clock{Wall: until, Lag: 1}, Command{Expire: &Expire{}})
	testutil.Equal(t, "the policy's revision just before", m.View().Policy("p").Doc.Revision, revision)
	send(21*minute, Clock{Wall: until}, Command{Expire: &Expire{}})
	testutil.Equal(t, "the ban is gone", m.View().Policy("p").LimitsFor("until") == nil, true)
	testutil.Equal(t, "the expiry of the ttl", m.View().NextExpiry(), uint64(61*minute))
}

// A single clock dates a backup, or the last entry before a recovery.
func TestPassingTimeFromAWrongDateEndsNoUntilEarly(t *testing.T) {
	const day = int64(24 * time.Hour)
	noon := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC).UnixNano()
	for _, tt := range []struct {
		from, to int64 // days after noon
		isKept   bool
	}{{0, 29, true}, {0, 30, false}, {-40, 29, true}, {-40, 30, false}, {40, 1, true}, {40, 41, true}} {
		m := New()
		ban := api.Override{Key: "k", Action: api.ActionBan, TTL: 1, Until: fmt.Sprint(noon + 30*day)}
		for _, cmd := range []Command{
			{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: header.Newest, Secret: make([]byte, 16)}},
			{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 1)}},
			{PutOverride: &PutOverride{Policy: "p", Override: ban, Clock: Clock{Wall: noon}}},
		} {
			testutil.Equal(t, "the error", applyNext(t, m, 1, cmd).Err, nil)
		}
		m.PassTime(noon+tt.from*day, noon+tt.to*day)
		what := fmt.Sprintf("the ban is kept from day %d to day %d", tt.from, tt.to)
		testutil.Equal(t, what, m.View().Policy("p").LimitsFor("k") != nil, tt.isKept)
	}
}
