package client

import (
	"errors"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// A call that was told that nothing was applied must not be sent afterwards.
func TestCallThatLeavesBeforeTheFirstAttemptIsNotSent(t *testing.T) {
	c := offlineClient(t)
	b := &batch{sender: newSender(c, 1), waiting: 2}
	for _, key := range []string{"left", "stays"} {
		b.items = append(b.items, item{call: c.calls.new(t.Context(), 1), policy: "p", Op: api.Op{Key: key, Cost: 1}})
	}
	b.seal(func() {})
	if maybeApplied, _ := b.leave(b.items[0].call); maybeApplied {
		t.Error("the take counts as possibly applied, although nothing was sent")
	}
	got, err := api.DecodeBatch(b.nextAttempt().body)
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range got.All() {
		if op.Key != "stays" {
			t.Errorf("the batch still contains the take of %q", op.Key)
		}
	}
}

// The kind of an error must always agree with the outcome of the problem.
func TestErrorKindsMatchOutcomes(t *testing.T) {
	for _, info := range api.Codes {
		if err := problemError(api.NewProblem(info.Code, "no")); errors.Is(err, ErrOutcomeUnknown) != (info.Outcome == api.Unknown) {
			t.Errorf("%s with outcome %s became %v", info.Code, info.Outcome, err)
		}
	}
}
