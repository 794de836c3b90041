//go:build check

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRedisChargesTakesAndPipelines(t *testing.T) {
	testutil.NeedProgram(t, redisServer())
	r := run{lab: lab{dir: t.TempDir()}}
	defer r.stop()
	s, err := r.startRedis(t.Context())
	testutil.Must(t, err)
	defer s.Close()

	testutil.Must(t, r.addReplicas(t.Context(), s, 2, nil))

	d, err := s.Take(t.Context(), "", "first", 10)
	testutil.Must(t, err)
	testutil.Equal(t, "remaining", d.Remaining, perSecond-10)
	const cost = perSecond // Redis runs a pipeline in far less than the second that the bucket needs to refill
	requests := []client.Request{{Key: "a", Cost: cost}, {Key: "a", Cost: cost}, {Key: "b", Cost: cost}}
	results, err := s.TakeBatch(t.Context(), requests)
	testutil.Must(t, err)
	for i, want := range []bool{true, false, true} {
		testutil.Equal(t, fmt.Sprint("take ", i, " is allowed"), results[i].Allowed, want)
	}
	testutil.Equal(t, "connections for one caller", len(s.all), 1)

	s.sha = "unknown"
	if _, err := s.Take(t.Context(), "", "a", 1); err == nil || !strings.Contains(err.Error(), "NOSCRIPT") {
		t.Errorf("got %v, want Redis's error", err)
	}
}

func TestINCREXChargesOnlyWhatFits(t *testing.T) {
	if err := checkRedis(t.Context()); err != nil {
		testutil.SkipOrFail(t, "this needs Redis 8.8: %v", err)
	}
	r := run{lab: lab{dir: t.TempDir()}}
	defer r.stop()
	s, err := r.startINCREX(t.Context())
	testutil.Must(t, err)
	defer s.Close()
	results, err := s.TakeBatch(t.Context(), []client.Request{
		{Key: "a", Cost: perSecond - 1}, {Key: "a", Cost: 2}, {Key: "a", Cost: 1}, {Key: "a", Cost: 1},
	})
	testutil.Must(t, err)
	for i, want := range []string{"true 1", "false 1", "true 0", "false 0"} {
		testutil.Equal(t, fmt.Sprint("take ", i), fmt.Sprint(results[i].Allowed, results[i].Remaining), want)
	}
}
