//go:build check

package main

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Time passes in Redis by shortening the key's life. It does so in whole hours, so the test's own time doesn't matter.
func TestAFirstUseWindowGivesTheAnswersOfINCREX(t *testing.T) {
	if err := checkRedis(t.Context()); err != nil {
		testutil.SkipOrFail(t, "this needs Redis 8.8: %v", err)
	}
	r := run{lab: lab{dir: t.TempDir()}}
	defer r.stop()
	server, err := r.startRedis(t.Context(), 0, security{})
	testutil.Must(t, err)
	defer server.Close()
	redis, err := server.conn()
	testutil.Must(t, err)
	ask := func(words ...string) int {
		redis.command(words...)
		n, err := redis.flush().number(':')
		testutil.Must(t, err)
		return n
	}
	store := rltest.New(t, "{name: p, limits: [{algorithm: first_use_window, rate: 5, per: 7h}]}")
	c := store.Client()

	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	denied := 0
	for i := range 600 {
		cost := 1 + rng.Int64N(3)
		redis.command("INCREX", "k", "BYINT", fmt.Sprint(cost), "UBOUND", "5", "EX", fmt.Sprint(7*3600), "ENX")
		counts, err := redis.flush().numbers(2)
		testutil.Must(t, err)
		life := time.Duration(ask("PTTL", "k")) * time.Millisecond
		d, err := c.Take(t.Context(), "p", "k", cost)
		testutil.Must(t, err)
		testutil.Equal(t, fmt.Sprint("verdict, tokens and end of take ", i),
			fmt.Sprint(d.Allowed, d.Remaining, d.ResetAfter), fmt.Sprint(counts[1] > 0, 5-counts[0], life.Round(time.Hour)))
		if !d.Allowed {
			denied++
		}
		pause := time.Duration(rng.IntN(4)*rng.IntN(4)) * time.Hour
		store.Advance(pause)
		ask("PEXPIRE", "k", fmt.Sprint((life - pause).Milliseconds()))
	}
	testutil.Between(t, "denials", denied, 100, 500)
}
