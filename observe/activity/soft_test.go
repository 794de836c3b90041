package activity

import (
	"maps"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/wire"
)

func stateWithWait(retry time.Duration) *wire.Result {
	limits := []wire.LimitValues{{RetryAfterUS: uint64(retry.Microseconds())}}
	return &wire.Result{Status: wire.StatusState, Limits: limits}
}

func TestSoftMetricsCoverTheLastMinute(t *testing.T) {
	p, errs := policydoc.Parse([]byte("{limits: [{rate: 100, per: 1s}], mode: soft, sync_interval: 500ms}"), "s")
	if errs != nil {
		t.Fatal(errs)
	}
	sets := []*policy.Set{policy.Resolve(&p)}
	var s softMetrics
	sync := func(now time.Duration, instance uint64, retry time.Duration) {
		var b wire.Batch
		b.AddPolicy("s")
		b.Add(wire.Op{Kind: wire.Sync, Cost: 1, Key: "k", Instance: instance})
		b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "k"})
		reply := wire.BeginReply(nil, 2, api.Commit{})
		for range 2 { // the take's result must be ignored
			reply = wire.AppendResult(reply, stateWithWait(retry))
		}
		s.observe(now, &b, sets, wire.FinishReply(reply, 0, [][]byte{sets[0].Encoded}))
	}
	sync(time.Second, 1, 10*time.Millisecond) // empty, but not in debt
	want := func(now time.Duration, instances, bound, overshoot int64) {
		t.Helper()
		want := map[string]softValues{"s": {instances, bound, overshoot}}
		if got := s.values(now); !maps.Equal(got, want) {
			t.Errorf("at %v: got %+v, want %+v", now, got, want)
		}
	}
	want(2*time.Second, 1, 0, 0)
	sync(3*time.Second, 2, 510*time.Millisecond) // 50 below zero
	sync(4*time.Second, 2, 110*time.Millisecond)
	want(5*time.Second, 2, 100+100, 50)
	sync(50*time.Second, 2, 0)
	want(62*time.Second, 1, 0, 50)
	sync(63*time.Second, 3, 0)
	want(65*time.Second, 2, 200, 0)
	sync(122*time.Second, 3, 0)
	want(122*time.Second, 1, 0, 0)
	if got := s.values(200 * time.Second); len(got) != 0 || len(s.policies) != 0 {
		t.Errorf("after an idle minute: got %+v, want no policies", got)
	}
}

func TestSoftBoundBelongsToTheKeyWithTheLargestOvershoot(t *testing.T) {
	var s softMetrics
	sync := func(instance uint64, rate string, retry time.Duration) {
		doc := "{limits: [{rate: " + rate + ", per: 1s}], mode: soft, sync_interval: 500ms}"
		p, errs := policydoc.Parse([]byte(doc), "s")
		if errs != nil {
			t.Fatal(errs)
		}
		set := policy.Resolve(&p)
		var b wire.Batch
		b.AddPolicy("s")
		b.Add(wire.Op{Kind: wire.Sync, Cost: 1, Key: "k" + rate, Instance: instance})
		reply := wire.AppendResult(wire.BeginReply(nil, 1, api.Commit{}), stateWithWait(retry))
		s.observe(time.Second, &b, []*policy.Set{set}, wire.FinishReply(reply, 0, [][]byte{set.Encoded}))
	}
	sync(1, "1000", 501*time.Millisecond) // a key with an override, 500 below zero
	sync(2, "10", 0)
	if got, want := s.values(time.Second)["s"], (softValues{instances: 2, bound: 2000, overshoot: 500}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDebtOfWindowsCountsWholeWindows(t *testing.T) {
	l := wire.Limit{Algorithm: wire.FixedWindow, Rate: 7, PerNS: int64(time.Minute), Burst: 7}
	for wait, want := range map[time.Duration]int64{
		0: 0, time.Second: 0, time.Minute: 0, 61 * time.Second: 7, 3 * time.Minute: 14,
	} {
		if got := debt(&l, wire.LimitValues{RetryAfterUS: uint64(wait.Microseconds())}); got != want {
			t.Errorf("%v: got %d, want %d", wait, got, want)
		}
	}
	l.PerNS = 0 // a month
	for days, want := range map[int]int64{1: 0, 31: 0, 62: 7} {
		if got := debt(&l, wire.LimitValues{RetryAfterUS: uint64(days) * 24 * 3600 * 1e6}); got != want {
			t.Errorf("%d days of a monthly limit: got %d, want %d", days, got, want)
		}
	}
}
