package clustertest

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// frontEnd takes single tokens from one key, without request ids or retries.
type frontEnd struct {
	name string
	take func() error
	used func() int64
}

// The node stays frozen or dead until every caller has had more answers, so a take that waited for it would fail.
func TestNoFrontEndNoticesAFailedLeader(t *testing.T) {
	t.Parallel()
	redisAddrs := map[*node]string{}
	c := startCluster(t, func(n *node) {
		redisAddrs[n] = process.FreeAddr()
		n.Args = append(n.Args, "--redis-addr="+redisAddrs[n])
	})
	c.waitBalanced(t)
	const shard = 1
	victim := c.leader(t, shard)
	healthy := c.others(victim)[0]
	ways := append(c.waysOverHTTP(t, healthy, shard), redisWay(t, redisAddrs[healthy], shard), c.envoyWay(t, shard))

	served := make([]atomic.Int64, len(ways))
	var stop atomic.Bool
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop.Store(true)
	for i, way := range ways {
		for range 2 {
			callers.Go(func() {
				for tick := time.Tick(5 * time.Millisecond); !stop.Load(); <-tick {
					if err := way.take(); err != nil {
						t.Errorf("%s: %v", way.name, err)
						stop.Store(true)
					}
					served[i].Add(1)
				}
			})
		}
	}
	waitForAnswers := func() {
		for i, way := range ways {
			from := served[i].Load()
			testutil.Eventually(t, way.name+" gets answers", func() bool { return stop.Load() || served[i].Load() > from+10 })
		}
	}
	waitForAnswers()
	victim.freeze(t)
	waitForAnswers()
	victim.thaw(t)
	victim.waitReady(t)
	c.moveLeader(t, shard, healthy, victim)
	waitForAnswers()
	victim.kill()
	waitForAnswers()
	stop.Store(true)
	if callers.Wait(); t.Failed() {
		return
	}
	for i, way := range ways {
		testutil.Equal(t, "tokens charged through "+way.name, way.used(), served[i].Load())
	}
}

const plenty = 1_000_000

// waysOverHTTP returns the front ends that use a policy. Those with a single endpoint call n.
func (c *cluster) waysOverHTTP(t *testing.T, n *node, shard uint32) (ways []frontEnd) {
	cl, p := c.client(t), n.putPolicy(t, api.Policy{
		Name: "ways", Limits: oneBucket(1, year, plenty), Check: &api.Check{Key: []string{api.KeyHeader + "X-Key"}},
	})
	edge := newNode(t, newDir(t), "edge")
	edge.Args = []string{"edge", "--http-addr=" + edge.HTTP, "--timeout=1m", "--endpoints=" + c.endpoints()}
	edge.startAndWait(t)
	(&cluster{nodes: []*node{edge}}).dumpLogsOnFailure(t)
	takeAt := func(n *node) func(string) error {
		return func(key string) error { _, err := n.take(api.TakeRequest{Policy: p.Name, Key: key}); return err }
	}
	for name, take := range map[string]func(key string) error{
		"http":   takeAt(n),
		"edge":   takeAt(edge),
		"client": func(key string) error { _, err := cl.Take(t.Context(), p.Name, key, 1); return err },
		"check":  func(key string) error { return n.proxyCheck(t.Context(), p.Name, key) },
	} {
		key := keyIn(shard, name)
		used := func() int64 { return plenty - n.mustPeek(t, p.Name, key).Remaining }
		ways = append(ways, frontEnd{name, func() error { return take(key) }, used})
	}
	return ways
}

func redisWay(t *testing.T, addr string, shard uint32) frontEnd {
	r := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, ReadTimeout: waitTimeout})
	t.Cleanup(func() { r.Close() })
	limiter, key := redis_rate.NewLimiter(r), strings.TrimPrefix(keyIn(shard, "rate:k"), "rate:")
	limit := redis_rate.Limit{Rate: 1, Period: time.Hour, Burst: 100_000}
	take := func() error { _, err := limiter.Allow(t.Context(), key, limit); return err }
	return frontEnd{"redis", take, func() int64 {
		result, err := limiter.AllowN(t.Context(), key, limit, 0)
		testutil.Must(t, err)
		return int64(limit.Burst - result.Remaining)
	}}
}

// envoyWay runs Envoy's service in front of the cluster. Its limit is small, so each user is used up in turn.
func (c *cluster) envoyWay(t *testing.T, shard uint32) frontEnd {
	_, addr := startRatelimit(t, "RLSTORE_ENDPOINTS="+c.endpoints(), "RLSTORE_TIMEOUT=1m")
	wantHit(t, addr, 0, true)
	const limit = 100
	user := func(i int64) string { return fmt.Sprintf("{%s}%d", keyIn(shard, "envoy"), i) }
	var calls atomic.Int64
	take := func() error {
		allowed, err := hit(addr, user((calls.Add(1)-1)/limit), 1)
		if err == nil && !allowed {
			return errors.New("a hit was denied, so an earlier one was charged twice")
		}
		return err
	}
	return frontEnd{"envoy", take, func() int64 {
		used := calls.Load() / limit * limit
		for left := int64(limit); ; left-- {
			allowed, err := hit(addr, user(used/limit), 1)
			if testutil.Must(t, err); !allowed {
				return used + left
			}
		}
	}}
}
