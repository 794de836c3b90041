package fsm

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

func fixedWindow(per int64) *policy.Set {
	return policy.NewSet(wire.SetInfo{
		Policy: "w",
		Limits: []wire.LimitInfo{{Name: "w", Algorithm: wire.FixedWindow, Rate: 2, PerNS: per, Burst: 2}},
	})
}

// The clock is 18 days ahead for a minute. The tokens of 17 December are used up before that.
func TestWindowsAreRightAfterTheClockIsSetBack(t *testing.T) {
	at := func(date string) int64 {
		at, err := time.Parse(time.DateTime, date)
		if err != nil {
			t.Fatal(err)
		}
		return at.UnixNano()
	}
	begin := at("2026-12-17 10:00:00")
	for _, tt := range []struct {
		name string
		per  int64 // 0 is a month
		used bool  // while the clock is ahead
		next string
	}{
		{"a day", day, false, "2026-12-18 00:00:00"},
		{"a day, used on 4 January", day, true, "2026-12-18 00:00:00"},
		{"a month", 0, false, "2027-01-01 00:00:00"},
		{"a month, January is used up", 0, true, "2027-02-01 00:00:00"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, set := newRig(t), fixedWindow(tt.per)
			r.apply(EncodeClock(0, begin))
			r.applyOp(0, set, take("k", 2))
			r.apply(EncodeClock(0, at("2027-01-04 10:00:00")))
			r.apply(EncodeTick(0)) // must not delete the bucket
			if tt.used && r.applyOp(0, set, take("k", 2)).Status != wire.StatusAllowed {
				t.Fatal("no window began when the clock was set ahead")
			}
			const now = 60 * second
			r.apply(EncodeClock(now, begin+now))
			wait := uint64(at(tt.next) - begin - now)
			if res := r.applyOp(now, set, take("k", 1)); res.Status != wire.StatusDenied || res.Limits[0].RetryAfterUS != wait/1000 {
				t.Errorf("got %+v, want a wait of %v", res, time.Duration(wait))
			}
			if res := r.applyOp(now+wait-1, set, take("k", 1)); res.Status != wire.StatusDenied {
				t.Errorf("a take passes before %s", tt.next)
			}
			if res := r.applyOp(now+wait, set, take("k", 1)); res.Status != wire.StatusAllowed {
				t.Errorf("no take passes at %s", tt.next)
			}
		})
	}
}

// The clock is two days behind for a moment.
func TestAWindowIsNotRepeatedAfterTheClockIsSetAhead(t *testing.T) {
	r, set := newRig(t), fixedWindow(day)
	for _, days := range []int64{20_000, 19_998, 20_000} {
		r.apply(EncodeClock(0, days*day))
		r.applyOp(0, set, take("k", 1))
	}
	if res := r.applyOp(0, set, take("k", 1)); res.Status != wire.StatusDenied {
		t.Errorf("a day has added its tokens twice: %+v", res)
	}
}

// Entries carry the rules of the time zone, a few hundred bytes. Callers don't need them.
func TestNoReplyHasAZone(t *testing.T) {
	r := newRig(t)
	rules, err := policy.ZoneRules("Europe/Berlin", zoneRulesFrom)
	if err != nil {
		t.Fatal(err)
	}
	s := policy.NewSet(wire.SetInfo{
		Policy: "d",
		Zone:   rules,
		Limits: []wire.LimitInfo{{Name: "d", Algorithm: wire.FixedWindow, Rate: 2, PerNS: day, Burst: 2}},
	})
	_, reply := r.applyBatch(second, batchOf(take("k", 1)), s)
	if reply.Sets[0].Zone != nil {
		t.Fatalf("got the set %+v, want no zone", reply.Sets[0])
	}
	if res, stale := decodeReply(t, r.m.StalePeek(peek("k"), s)); res[0].Limits[0].Remaining != 1 || stale.Sets[0].Zone != nil {
		t.Fatalf("stale peek: got %+v with the set %+v, want 1 token and no zone", res[0], stale.Sets[0])
	}
}
