package membucket

import "testing"

func TestALateRefundDoesNotRaiseTheDemand(t *testing.T) {
	const horizon = 100
	var d demand
	d.add(1, horizon, 10)
	d.add(10*horizon, horizon, -10)
	d.add(20*horizon, horizon, 1)
	if got := d.forecast(20*horizon, horizon); got != 1 {
		t.Errorf("the demand is %d tokens, want 1", got)
	}
}
