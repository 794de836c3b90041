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

func mustAcquire(t *testing.T, turns *Turns, caller uint64) (release func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	release, err := turns.Acquire(ctx, caller, RequestBytes)
	if err != nil {
		t.Fatalf("caller %d got no turn: %v", caller, err)
	}
	return release
}

// sharedTurns returns the turns of a node that has just served otherCaller. Each caller has two.
func sharedTurns(t *testing.T) *Turns {
	turns := NewTurns()
	turns.perCaller = 2
	mustAcquire(t, turns, otherCaller)()
	return turns
}

func TestOnlyTheBusyCallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := sharedTurns(t)
		mustAcquire(t, turns, busyCaller)
		returnSecond := mustAcquire(t, turns, busyCaller)
		third := make(chan func(), 1)
		go func() { third <- mustAcquire(t, turns, busyCaller) }()
		mustAcquire(t, turns, otherCaller)()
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
	returnFirst, returnSecond := mustAcquire(t, turns, busyCaller), mustAcquire(t, turns, busyCaller)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := turns.Acquire(ctx, busyCaller, RequestBytes)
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
		mustAcquire(t, turns, busyCaller)()
		time.Sleep(2 * aloneAfter)
		for range 10 {
			mustAcquire(t, turns, busyCaller) // never released
		}
	})
}
