package lease

import "testing"

func TestBreakerAllowsOneProbeAtATime(t *testing.T) {
	var b Breaker
	b.Failure(0)
	if first, next := b.Allow(minProbeInterval), b.Allow(minProbeInterval); !first || next {
		t.Errorf("got %v and %v, want only the first call allowed", first, next)
	}
	if !b.Success() || !b.Allow(minProbeInterval) {
		t.Error("the breaker is still open after a successful probe")
	}
}

func TestBreakerDoublesItsWait(t *testing.T) {
	var b Breaker
	now, wait := int64(0), minProbeInterval
	for i := range 8 {
		b.Failure(now)
		if b.Allow(now+wait/2-1) || !b.Allow(now+wait) {
			t.Fatalf("probe %d was not due between %d and %d ns after the failure", i, wait/2, wait)
		}
		now, wait = now+wait, min(2*wait, maxProbeInterval)
	}
}

func TestLateFailureDoesNotDelayTheProbe(t *testing.T) {
	var b Breaker
	b.Failure(0)
	b.Failure(minProbeInterval)
	if !b.Allow(minProbeInterval) {
		t.Error("the probe is not allowed after the first wait")
	}
}
