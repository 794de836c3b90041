package clustertest

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
)

func TestRedisConnectionsKeepALimitWhileTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	ports := map[*node]string{}
	c := startCluster(t, func(n *node) {
		ports[n] = process.FreeAddr()
		n.Args = append(n.Args, "--redis-addr="+ports[n])
	})
	limit := redis_rate.Limit{Rate: 1, Period: 24 * time.Hour, Burst: 2000}
	var admitted, unknown atomic.Int64
	c.whileTheLeaderIsKilled(t, "rate:k", 64, 100, func(i int, progress func()) error {
		r := redis.NewClient(&redis.Options{Addr: ports[c.nodes[i%3]], MaxRetries: -1})
		defer r.Close()
		for end := time.Now().Add(waitTimeout); time.Now().Before(end); progress() {
			switch result, err := redis_rate.NewLimiter(r).Allow(t.Context(), "k", limit); {
			case err == nil && result.Allowed == 0:
				return nil
			case err == nil:
				admitted.Add(1)
			case strings.HasPrefix(err.Error(), "TRYAGAIN"), errors.Is(err, syscall.ECONNREFUSED):
				outage(10 * time.Millisecond)
			default:
				unknown.Add(1)
			}
		}
		return errors.New("the bucket never ran out")
	})
	if n := admitted.Load(); n > 2000 || n+unknown.Load() < 2000 {
		t.Errorf("%d requests were admitted, and %d have an unknown outcome; want 2000 admitted, less at most the unknown ones",
			n, unknown.Load())
	}
}
