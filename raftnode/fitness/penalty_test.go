package fitness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAPenaltyDoublesUntilItIsForgiven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Penalty
		serve := func() (seconds int) {
			p.Impose(time.Second)
			p.Impose(time.Second) // the same fault
			for ; p.InForce(); seconds++ {
				time.Sleep(time.Second)
			}
			return seconds
		}
		for _, want := range []int{1, 2, 4, 8, 16, 32, 64, 128, 128} {
			testutil.Equal(t, "the penalty", serve(), want)
		}
		time.Sleep(forgiveAfter + time.Second)
		testutil.Equal(t, "the penalty after a good hour", serve(), 1)
	})
}
