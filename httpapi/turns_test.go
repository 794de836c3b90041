package httpapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
)

const busyCaller, otherCaller = 1, 2

func mustBegin(t *testing.T, turns *turns, caller uint64) (end func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	end, err := turns.begin(ctx, caller, requestBytes)
	if err != nil {
		t.Fatalf("caller %d got no turn: %v", caller, err)
	}
	return end
}

// sharedTurns returns the turns of a node that has just served otherCaller. Each caller has two.
func sharedTurns(t *testing.T) *turns {
	turns := newTurns()
	turns.perCaller = 2
	mustBegin(t, turns, otherCaller)()
	return turns
}

func TestOnlyTheBusyCallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := sharedTurns(t)
		mustBegin(t, turns, busyCaller)
		endSecond := mustBegin(t, turns, busyCaller)
		third := make(chan func(), 1)
		go func() { third <- mustBegin(t, turns, busyCaller) }()
		mustBegin(t, turns, otherCaller)()
		synctest.Wait()
		if len(third) > 0 {
			t.Error("the busy caller did not wait for its turn")
		}
		endSecond()
		<-third
	})
}

func TestFinishedAndRejectedRequestsLeaveNoCallerBehind(t *testing.T) {
	turns := sharedTurns(t)
	endFirst, endSecond := mustBegin(t, turns, busyCaller), mustBegin(t, turns, busyCaller)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := turns.begin(ctx, busyCaller, requestBytes); err == nil || api.AsProblem(err).Code != api.TooManyRequests {
		t.Errorf("the third request ended with %v at its deadline, want too-many-requests", err)
	}
	endFirst()
	endSecond()
	if n := len(turns.callers); n != 0 {
		t.Errorf("the node still knows %d callers without requests", n)
	}
}

func TestALoneCallerNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := sharedTurns(t)
		mustBegin(t, turns, busyCaller)()
		time.Sleep(2 * aloneAfter)
		for range 10 {
			mustBegin(t, turns, busyCaller) // never ends
		}
	})
}

func TestRequestsForBucketsNeedATurn(t *testing.T) {
	node := newTestNode(t)
	node.service.turns = sharedTurns(t)
	for range node.service.turns.perCaller {
		mustBegin(t, node.service.turns, api.Caller{Address: "127.0.0.1"}.Hash())
	}
	for _, tc := range []struct{ name, path, body string }{
		{"take", "/v1/take", `{"policy":"api","key":"k"}`},
		{"explain", "/v1/explain", `{"policy":"api","key":"k"}`},
		{"release without a body", "/v1/permits/" + newHoldID("k").Permit() + "/release", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantProblem(t, node.post(tc.path, tc.body, "X-Rlstore-Timeout: 10ms"), api.TooManyRequests, "busy")
		})
	}
}
