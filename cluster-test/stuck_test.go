package clustertest

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Two callers use one node. One of them has far more takes waiting for a frozen leader than a lane holds.
func TestAFrozenLeaderHurtsOnlyItsOwnKeys(t *testing.T) {
	// With only two nodes left, a healthy shard holds an election if the machine stalls either of them.
	// Nothing else excuses a slow take.
	for range 3 {
		flood, healthy, elected := floodAFrozenLeader(t)
		t.Logf("the flood waited for %v, and the slowest healthy take for %v", flood, healthy)
		// A take that had to wait for the flood would take as long as the flood. So compare with that, not with a clock.
		if healthy <= flood/3 {
			return
		}
		if !elected {
			break
		}
	}
	t.Error("a take for a healthy shard waited for the frozen one")
}

// floodAFrozenLeader returns how long the flood took, the longest time of a take for another shard, and whether
// such a shard held an election.
func floodAFrozenLeader(t *testing.T) (total, longest time.Duration, elected bool) {
	c := startCluster(t, nil)
	defer c.killAll()
	c.waitBalanced(t)
	// The catalog's leader stays up, because takes with unknown tokens would have to wait for it.
	var frozen *node
	var stuckKey string
	for _, key := range keyPerShard("k") {
		if n := c.leaderOf(t, key); n != c.leader(t, 0) {
			frozen, stuckKey = n, key
		}
	}
	n := c.others(frozen)[0]
	for _, rule := range []string{"closed", "open"} {
		n.putPolicy(t, api.Policy{Name: rule, OnUnavailable: rule, Limits: oneBucket(1, year, 1_000_000)})
	}
	var healthy []string
	for _, key := range keyPerShard("k") {
		if c.leaderOf(t, key) != frozen {
			healthy = append(healthy, key)
		}
	}
	caller := func(ip string) func(policy, key string) int {
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
		h := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 1000}}
		t.Cleanup(h.CloseIdleConnections)
		return func(policy, key string) int {
			body := fmt.Sprintf(`{"policy":%q,"key":%q}`, policy, key)
			resp, err := h.Post(n.URL()+"/v1/take", api.MediaJSON, strings.NewReader(body))
			if err != nil {
				t.Error(err)
				return 0
			}
			resp.Body.Close()
			return resp.StatusCode
		}
	}
	take, other := caller("127.0.0.1"), caller("127.0.0.2")
	testutil.Equal(t, "the other caller's take", other("closed", stuckKey), http.StatusOK)

	healthyTerms := func() (sum uint64) {
		s, err := n.status()
		testutil.Must(t, err)
		for _, key := range healthy {
			sum += s.Shards[shardOf(key)].Term
		}
		return sum
	}
	before := healthyTerms()

	frozen.freeze(t)
	var flood sync.WaitGroup
	var ended atomic.Int64
	const each = 200
	for range each {
		flood.Go(func() { take("closed", stuckKey); ended.Add(1) })
		flood.Go(func() { testutil.Equal(t, "the status of an open take", take("open", stuckKey), http.StatusOK) })
	}
	start := time.Now()
	for ended.Load() < each {
		for _, key := range healthy {
			began := time.Now()
			testutil.Equal(t, "the status of a healthy take", take("closed", key), http.StatusOK)
			longest = max(longest, time.Since(began))
		}
	}
	flood.Wait()
	return time.Since(start), longest, healthyTerms() > before
}
