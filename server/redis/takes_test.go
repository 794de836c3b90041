package redis_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// The reply is [denied, limit, remaining, retry after, reset after].
func TestThrottleRepliesLikeRedisCell(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE five 4 1 1 6 -> [1,5,5,-1,0]
		CL.THROTTLE five 4 1 1 5 -> [0,5,0,-1,5]
	`, `
		CL.THROTTLE five 4 1 1 -> [0,5,2,-1,3]
		CL.THROTTLE five 4 1 1 0 -> [0,5,2,-1,3]
		CL.THROTTLE five 4 1 1 5 -> [1,5,2,3,3]
	`)
}

func TestThrottleRejectsInvalidNumbersInMidPipeline(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE five 4 1 1 6 -> [1,5,5,-1,0]
		CL.THROTTLE five 4 1 1 1.5 -> ERR invalid-request quantity…
		CL.THROTTLE five 4 1 99999999999 -> ERR invalid-request…
		CL.THROTTLE five 4 NaN 1 -> ERR invalid-request count…
		CL.THROTTLE five 4 1 1 5 -> [0,5,0,-1,5]
	`)
}

func TestANegativeQuantityRefundsUpToTheBurst(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE five 4 1 1 5 -> [0,5,0,-1,5]
		CL.THROTTLE five 4 1 1 -2 -> [0,5,2,-1,3]
		CL.THROTTLE five 4 1 1 3 -> [1,5,2,1,3]
		CL.THROTTLE five 4 1 1 -9223372036854775808 -> [0,5,5,-1,0]
		CL.THROTTLE new 4 1 1 -1 -> [0,5,5,-1,0]
		ALLOW a 10 10 60 10 -> [10,0,"-1","60"]
		ATMOST a 10 10 60 -1 -> [-1,1,"-1","54"]
		ALLOW a 10 10 60 -3 -> [-3,4,"-1","36"]
		ALLOW a 10 10 60 -99 -> [-99,10,"-1","0"]
		ATMOST zero 0 10 60 -1 -> [-1,0,"-1","0"]
		RL.TAKE api k -1 -> ERR invalid-request cost…
		RL.TAKE api k 0 -> ERR invalid-request cost is 0; it must be at least 1. To take nothing, use peek
		RL.TAKE api twice 1 r1 -> [1,…
		RL.TAKE api twice 2 r1 -> ERR request-id-reused the request_id r1 was used for another operation, policy, key or cost; each take needs…
	`)
}

func TestUsageSurvivesANewLimitButNotDel(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE user 15 30 60 -> [0,16,15,-1,2]
		cl.throttle user 99 30 60 -> [0,100,98,-1,4]
		DEL user nobody -> 1
		CL.THROTTLE user 0 1 2 1 -> [0,1,0,-1,2]
		CL.THROTTLE user 0 1 2 1 -> [1,1,0,2,2]
	`)
}

// The reply is [allowed, limit, remaining, retry after, reset after].
func TestTakeChargesAPolicyOncePerRequestID(t *testing.T) {
	playInBothProtocols(t, `
		RL.TAKE api k 8 id -> [1,10,2,0,800]
		RL.TAKE api k 8 id -> [1,10,2,0,800]
		RL.TAKE api k 3 -> [0,10,2,100,800]
		RL.TAKE nope k -> ERR unknown-policy…
		RL.TAKE api -> ERR wrong number of arguments for 'rl.take' command
	`)
}

// RL.TAKE is for policies, and external limits aren't policies. This is not a security boundary; see
// policy/external.go.
func TestTakeRejectsTheNamesOfExternalLimits(t *testing.T) {
	addr, _ := startServer(t)
	name := wire.ExternalName(wire.EnvoyPolicy, wire.Limit{Rate: 1, PerNS: int64(time.Second), Burst: 1})
	err := connect(t, redis.Options{Addr: addr}).Do(t.Context(), "RL.TAKE", name, "k").Err()
	testutil.Contains(t, "the error", fmt.Sprint(err), "reserved")
}
