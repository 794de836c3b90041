package httpapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestABusyCallerWaitsOnlyWhileThereAreOthers(t *testing.T) {
	const busy, other = 1, 2
	synctest.Test(t, func(t *testing.T) {
		turns := newTurns()
		turns.perCaller = 2
		begin := func(caller uint64) (end func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			end, err := turns.begin(ctx, caller, requestBytes)
			if err != nil {
				t.Fatal(err)
			}
			return end
		}
		endOther := begin(other)
		ends := []func(){begin(busy), begin(busy)}

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := turns.begin(ctx, busy, requestBytes); err == nil || api.AsProblem(err).Code != api.TooManyRequests {
			t.Errorf("the third request ended with %v at its deadline, want too-many-requests", err)
		}
		next := make(chan func())
		go func() { next <- begin(busy) }()
		synctest.Wait()
		begin(other)() // does not wait
		select {
		case <-next:
			t.Error("the busy caller did not wait for its turn")
		default:
		}
		ends[0]()
		ends[0] = <-next

		for _, end := range append(ends, endOther) {
			end()
		}
		if n := len(turns.callers); n != 0 {
			t.Errorf("the node still knows %d callers without requests", n)
		}

		begin(busy)()
		time.Sleep(2 * aloneAfter)
		for range 10 {
			begin(busy) // never ends
		}
	})
}
