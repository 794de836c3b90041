package quota

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const busyCaller, otherCaller = 1, 2

func mustTake(t *testing.T, turns *Turns, caller uint64) (giveBack func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	giveBack, err := turns.Take(ctx, caller, RequestBytes)
	if err != nil {
		t.Fatalf("caller %d got no turn: %v", caller, err)
	}
	return giveBack
}

// sharedTurns returns the turns of a node that has just served otherCaller. Each caller has two.
func sharedTurns(t *testing.T) *Turns {
	turns := NewTurns()
	turns.perCaller = 2
	mustTake(t, turns, otherCaller)()
	return turns
}

func TestOnlyTheBusyCallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := sharedTurns(t)
		mustTake(t, turns, busyCaller)
		returnSecond := mustTake(t, turns, busyCaller)
		third := make(chan func(), 1)
		go func() { third <- mustTake(t, turns, busyCaller) }()
		mustTake(t, turns, otherCaller)()
		synctest.Wait()
		if len(third) > 0 {
			t.Error("the busy caller did not wait for its turn")
		}
		returnSecond()
		<-third
	})
}

func TestFinishedAndRejectedRequestsLeaveNoCallerBehind(t *testing.T) {
	turns := sharedTurns(t)
	returnFirst, returnSecond := mustTake(t, turns, busyCaller), mustTake(t, turns, busyCaller)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := turns.Take(ctx, busyCaller, RequestBytes)
	testutil.Equal(t, "the third request's problem at its deadline", api.AsProblem(err).Code, api.TooManyRequests)
	returnFirst()
	returnSecond()
	if n := len(turns.callers); n != 0 {
		t.Errorf("the node still knows %d callers without requests", n)
	}
}

func TestALoneCallerNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := sharedTurns(t)
		mustTake(t, turns, busyCaller)()
		time.Sleep(2 * aloneAfter)
		for range 10 {
			mustTake(t, turns, busyCaller) // never returned
		}
	})
}
