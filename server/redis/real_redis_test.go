//go:build check

package redis_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestRedisRateGetsTheSameResultsAsWithRedis(t *testing.T) {
	testutil.NeedProgram(t, "redis-server")
	socket := t.TempDir() + "/s"
	process := exec.CommandContext(t.Context(), "redis-server", "--port", "0", "--unixsocket", socket, "--save", "")
	testutil.Must(t, process.Start())
	t.Cleanup(func() { process.Wait() })
	testutil.Eventually(t, "Redis listens", func() bool {
		_, err := os.Stat(socket)
		return err == nil
	})
	node := servertest.Start(t, 3, config.Config{RedisAddr: "127.0.0.1:0"})[0]
	ours := redis_rate.NewLimiter(connect(t, redis.Options{Addr: node.RedisAddr()}))
	theirs := redis_rate.NewLimiter(connect(t, redis.Options{Network: "unix", Addr: socket}))
	seed := testutil.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	limit := redis_rate.Limit{Rate: 24, Period: 24 * time.Hour, Burst: 10}
	for i := range 300 {
		key, n, op := fmt.Sprint("\x00", random.IntN(5)), random.IntN(13), random.IntN(5)
		if op == 2 { // Redis loses a refund that would fill the bucket, so give back less than is missing
			state, err := theirs.AllowN(t.Context(), key, limit, 0)
			testutil.Must(t, err)
			n = -min(n, max(0, limit.Burst-state.Remaining-2))
		}
		run := func(l *redis_rate.Limiter) string {
			allow := l.AllowN
			if op == 0 {
				testutil.Must(t, l.Reset(t.Context(), key))
			} else if op == 1 {
				allow = l.AllowAtMost
			}
			r, err := allow(t.Context(), key, limit, n)
			testutil.Must(t, err)
			retry, reset := r.RetryAfter.Round(time.Hour), r.ResetAfter.Round(time.Hour)
			return fmt.Sprint(r.Allowed, r.Remaining, r.RetryAfter == -1, retry, reset)
		}
		if got, want := run(ours), run(theirs); got != want {
			t.Fatalf("step %d, operation %d with cost %d: got %s, but Redis says %s", i, op, n, got, want)
		}
	}
}
