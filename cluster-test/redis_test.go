//go:build check

package clustertest

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRedisConnectionsKeepALimitWhileTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	ports := map[*node]string{}
	c := startCluster(t, func(n *node) {
		ports[n] = process.FreeAddr()
		n.Args = append(n.Args, "--redis-addr="+ports[n])
	})
	const burst, callers = 2000, 64
	limit := redis_rate.Limit{Rate: 1, Period: 24 * time.Hour, Burst: burst}
	var admitted, unknown atomic.Int64
	c.whileTheLeaderIsKilled(t, "rate:k", callers, 100, func(i int, progress func()) error {
		r := redis.NewClient(&redis.Options{
			Addr: ports[c.nodes[i%3]], MaxRetries: -1, DialTimeout: waitTimeout, ReadTimeout: waitTimeout,
		})
		defer r.Close()
		for end := time.Now().Add(waitTimeout); time.Now().Before(end); progress() {
			switch result, err := redis_rate.NewLimiter(r).Allow(t.Context(), "k", limit); {
			case err == nil && result.Allowed == 0:
				return nil
			case err == nil:
				admitted.Add(1)
			case strings.HasPrefix(err.Error(), "TRYAGAIN"), errors.Is(err, syscall.ECONNREFUSED):
				outage(10 * time.Millisecond)
			case strings.HasPrefix(err.Error(), "ERR outcome-unknown"), isBrokenConnection(err):
				unknown.Add(1)
			default:
				return err
			}
		}
		return errors.New("the bucket never ran out")
	})
	t.Logf("%d requests were admitted, and %d have an unknown outcome", admitted.Load(), unknown.Load())
	testutil.Between(t, "admitted requests", admitted.Load(), burst-unknown.Load(), burst)
	// Each leader change gives a caller at most one unknown outcome. A slow machine may cause a few extra changes.
	testutil.Between(t, "unknown outcomes", unknown.Load(), 0, 8*callers)
}

func isBrokenConnection(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
