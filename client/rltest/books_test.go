package rltest_test

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestATakeThatWaitsIsListedInItsOwnWindow(t *testing.T) {
	store := rltest.New(t, `{name: p, limits: [{algorithm: fixed_window, rate: 100, per: 1m, keep: 2}]}`,
		rltest.At(time.Date(2027, 1, 1, 0, 0, 50, 0, time.UTC)))
	c := store.Client()
	for _, cost := range []int64{100, 70} {
		_, err := c.Take(t.Context(), "p", "k", cost, client.MaxWait(time.Minute))
		testutil.Must(t, err)
	}
	for window, want := range map[string]int64{"current": 100, "previous": 0, "all": 170, "2027-01-01T00:01:30Z": 70} {
		list, err := c.Usage(t.Context(), api.UsageQuery{Policy: "p", Window: window})
		if window != "previous" { // the policy didn't exist then
			testutil.Must(t, err)
		}
		var included int64
		for _, u := range list.Usage {
			included += u.Included
		}
		testutil.Equal(t, window, included, want)
	}
}
