package limiter

import "testing"

func TestTakesOfDisabledPoliciesSkipTheLog(t *testing.T) {
	c := newFakeCluster(t)
	c.putPolicy("off", "{limits: [{rate: 3, per: 1s}], enforcement: off}")
	wantInLog := func(a answer, want ...bool) {
		t.Helper()
		var got []bool
		for _, res := range a.results {
			got = append(got, res.Commit.Index > 0)
		}
		wantList(t, "has a commit", got, want...)
	}
	a := c.n1.run(take("api", k1), take("off", k1), take("api", k1).cost(2), peek("off", k1))
	wantInLog(a.want("allowed 99, allowed 3 by off, allowed 97, state 3 by off"), true, false, true, true)

	// Atomic batches and those of sessions go to the log whole, unless all their policies are off.
	wantInLog(c.n1.ask(atomically(batchOf(take("api", k1), take("off", k1)))), true, true)
	wantInLog(c.n1.ask(inSession(batchOf(take("api", k1), take("off", k1)), 1)), true, true)
	wantInLog(c.n1.ask(inSession(batchOf(take("off", k1)), 2)), false)
}
