package membucket

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyLastingDelayMakesTheStoreFar(t *testing.T) {
	const ms = time.Millisecond
	var trip roundTrip
	trip.add(1, ms)
	trip.add(1, 3*time.Second)
	testutil.Equal(t, "after an election", trip.ifFar(), 0)
	for range 40 {
		trip.add(1, 80*ms)
	}
	testutil.Equal(t, "after many slow answers", trip.ifFar(), 80*ms)
	testutil.Equal(t, "a lease of 100 ms is useless", trip.outlasts(second, 100*ms), true)
	testutil.Equal(t, "it still is, much later", trip.outlasts(60*second, 100*ms), false)
	trip.add(1, ms)
	testutil.Equal(t, "after a fast answer", trip.ifFar(), 0)
}
