package redis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/redis"
)

// The reply is [allowed, limit, remaining, retry after, reset after].
func TestTakeFollowsBlocksActionsAndShadowLimits(t *testing.T) {
	c := rltest.New(t, `
name: p
block_for: 1h
limits: [{name: real, rate: 2, per: 2s}, {name: new, rate: 1, per: 1m, enforcement: shadow}]`).Client()
	for _, action := range []string{api.ActionAllow, api.ActionDeny} {
		_, err := c.PutOverride(t.Context(), "p", api.Override{Key: action, Action: action})
		testutil.Must(t, err)
	}
	addr, _ := startServer(t, func(s *redis.Server) { s.Store = adapter.StoreOf(c) })
	play(t, connect(t, goredis.Options{Addr: addr, Protocol: 2}), `
		RL.TAKE p k -> [1,2,1,0,1000]
		RL.TAKE p k -> [1,2,0,0,2000]
		RL.TAKE p k -> [0,2,0,3600000,2000]
		RL.TAKE p k -> [0,0,0,3600000,3600000]
		RL.TAKE p allow 9 -> [1,2,2,0,0]
		RL.TAKE p deny -> [0,0,0,60000,60000]
	`)
}
