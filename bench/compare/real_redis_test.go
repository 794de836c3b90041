//go:build check

package main

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRedisChargesTakesAndPipelines(t *testing.T) {
	testutil.NeedProgram(t, redisServer())
	r := run{lab: lab{dir: t.TempDir()}}
	defer r.stop()
	s, err := r.startRedis(t.Context(), 2, security{})
	testutil.Must(t, err)
	defer s.Close()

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
	s, err := r.startRedis(t.Context(), 0, security{})
	testutil.Must(t, err)
	s.increx = true
	defer s.Close()
	results, err := s.TakeBatch(t.Context(), []client.Request{
		{Key: "a", Cost: perSecond - 1}, {Key: "a", Cost: 2}, {Key: "a", Cost: 1}, {Key: "a", Cost: 1},
	})
	testutil.Must(t, err)
	for i, want := range []string{"true 1", "false 1", "true 0", "false 0"} {
		testutil.Equal(t, fmt.Sprint("take ", i), fmt.Sprint(results[i].Allowed, results[i].Remaining), want)
	}
}

func TestAutoPipelineChargesOnceAndWaitsForAReplica(t *testing.T) {
	ctx := t.Context()
	if err := checkRedis(ctx); err != nil {
		testutil.SkipOrFail(t, "this needs Redis 8.8: %v", err)
	}
	r := run{lab: lab{dir: t.TempDir()}}
	defer r.stop()
	s, err := r.startRedis(ctx, 1, security{})
	testutil.Must(t, err)
	defer s.Close()
	replica := r.procs[1]

	for _, command := range []string{"evalsha", "increx"} {
		for _, with := range []setting{{1, 1, 1}, {callers, 1, 1}, {callers, 1, 4}} {
			t.Run(fmt.Sprint(command, ", ", with.callers, ", ", with), func(t *testing.T) {
				s.increx = command == "increx"
				take, conn, err := s.autoPipelined(with.auto)
				testutil.Must(t, err)
				defer conn.Close()
				testutil.Must(t, conn.ConfigResetStat(ctx).Err())

				testutil.Must(t, replica.Signal(syscall.SIGSTOP))
				time.Sleep(20 * time.Millisecond) // the signal takes effect later
				var all sync.WaitGroup
				var allowed atomic.Int64
				for range with.callers {
					all.Go(func() {
						if ok, _ := take(ctx, t.Name()); ok {
							allowed.Add(1)
						}
					})
				}
				time.Sleep(100 * time.Millisecond) // nothing must happen
				early := allowed.Load()
				testutil.Must(t, replica.Signal(syscall.SIGCONT))
				all.Wait()
				testutil.Equal(t, "takes allowed without the replica", early, 0)
				testutil.Equal(t, "takes allowed", allowed.Load(), int64(with.callers))

				stats := conn.InfoMap(ctx, "commandstats")
				calls := func(command string) (n int) {
					_, err := fmt.Sscanf(stats.Item("Commandstats", "cmdstat_"+command), "calls=%d", &n)
					testutil.Must(t, err)
					return n
				}
				testutil.Equal(t, "takes that Redis ran", calls(command), with.callers)
				testutil.Between(t, "WAITs", calls("wait"), 1, max(1, with.callers/2))
			})
		}
	}
}
