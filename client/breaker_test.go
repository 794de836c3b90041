package client

import "testing"

func TestBreakerAllowsOneProbeAtATime(t *testing.T) {
	var b breaker
	b.recordFailure(0)
	if first, next := b.allow(minProbeInterval), b.allow(minProbeInterval); !first || next {
		t.Errorf("got %v and %v, want only the first call allowed", first, next)
	}
	if !b.recordSuccess() || !b.allow(minProbeInterval) {
		t.Error("the breaker is still open after a successful probe")
	}
}

func TestBreakerDoublesItsWait(t *testing.T) {
	var b breaker
	now, wait := int64(0), minProbeInterval
	for i := range 8 {
		b.recordFailure(now)
		if b.allow(now+wait/2-1) || !b.allow(now+wait) {
			t.Fatalf("probe %d was not due between %d and %d ns after the failure", i, wait/2, wait)
		}
		now, wait = now+wait, min(2*wait, maxProbeInterval)
	}
}

func TestLateFailureDoesNotDelayTheProbe(t *testing.T) {
	var b breaker
	b.recordFailure(0)
	b.recordFailure(minProbeInterval)
	if !b.allow(minProbeInterval) {
		t.Error("the probe is not allowed after the first wait")
	}
}
