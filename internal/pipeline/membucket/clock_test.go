package membucket

import (
	"testing"
	"time"
)

// Not even the first take after a suspension spends from an expired lease. Adjusting the wall
// clock changes nothing.
func TestALeaseExpiresWhileTheMachineIsSuspended(t *testing.T) {
	wall, awake, boot := time.Duration(1e18), time.Duration(1e12), time.Duration(1e13)
	clock := newMachineClock(func() time.Duration { return boot },
		func() (time.Duration, time.Duration) { return wall, awake })
	table := newTestTable()
	set := leasedSet(1000, 1000) // its leases last 2 seconds
	now := func() instant { return instant(clock.Now()) + 1 }
	e := table.add(now(), "p", "k", newBucketState(&set, nil))
	e.spender.take(now(), 1)
	grant(t, &set, table.at(now()).sent[0], 100)
	pass := func(d time.Duration) { wall, awake, boot = wall+d, awake+d, boot+d }

	for _, step := range []time.Duration{time.Hour, -2 * time.Hour} {
		pass(second / 2)
		wall += step
		if d := e.spender.take(now(), 1); d.Verdict != Allowed {
			t.Errorf("after the wall clock was set: got %+v, want it allowed", d)
		}
	}
	wall, boot = wall+60*second, boot+60*second
	if d := e.spender.take(now(), 1); d.Verdict == Allowed {
		t.Error("tokens of an expired lease were spent after the machine was suspended for a minute")
	}
	if got, want := clock.Now(), 61*time.Second; got != want {
		t.Errorf("the clock says %v, want %v", got, want)
	}
}
