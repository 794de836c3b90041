package redis_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// The reply is [granted, remaining, retry after, reset after].
func TestRedisRateScriptsGrantAllOrWhatIsLeft(t *testing.T) {
	playInBothProtocols(t, `
		ALLOW a 10 10 60 3 -> [3,7,"-1","18"]
		ALLOW a 10 10 60 1000 -> [0,0,"5958","18"]
		ALLOW b 1 1 0.5 1 -> [1,0,"-1","0.5"]
	`, `
		ATMOST a 10 10 60 99 -> [7,0,"-1","57"]
		ATMOST a 10 10 60 99 -> [0,0,"3","57"]
	`)
}

// redis_rate would turn more than 292 years into a negative duration.
func TestAWaitOfCenturiesIsAsLongAsTheClientCanRead(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE a 299999 1 86400 146000 -> [0,300000,154000,-1,12614400000]
		ALLOW b 300000 1 86400 146000 -> [146000,154000,"-1","9223372036"]
	`)
}

// The reply is [allowed, remaining].
func TestSpringScriptIgnoresTheCallersClock(t *testing.T) {
	playInBothProtocols(t, `
		SPRING s t 2 10 1700000000 9 -> [1,1]
		SPRING s t 2 10 1800000000 2 -> [0,1]
		SPRING s t 2 10 0 11 -> [0,1]
		SPRING z t 2 0 0 1 -> [0,0]
	`)
}

// The reply is ["true", wait, remaining].
func TestTraefikScriptBorrowsOnlyWithinTheLongestWait(t *testing.T) {
	playInBothProtocols(t, `
		TRAEFIK m 0.000000016666666666666667 1 2 0 500000 -> ["true","0","0"]
		TRAEFIK m 0.000000016666666666666667 1 2 0 500000 -> ["true","60000000","0"]
		TRAEFIK m 0.000000016666666666666667 1 2 0 60000000 -> ["true","60000000","-1"]
		TRAEFIK unlimited 1.7e302 5 2 0 0 -> ["true","0","5"]
	`)
}

func TestUnknownScriptsAndWrongArgumentsAreRejected(t *testing.T) {
	playInBothProtocols(t, `
		EVALSHA abc 0 -> NOSCRIPT No matching script
		EVAL return 0 -> ERR rlstore doesn't run Lua…
		SCRIPT LOAD return -> ERR rlstore doesn't run Lua…
		ALLOW a 10 -> ERR invalid-request wrong number of keys or arguments…
		SCRIPT EXISTS abc eec77786d43c65f7fd568900b5d2b63b692318dc -> [0,1]
	`)
}

func TestTheScriptOfTraefik38IsKnown(t *testing.T) {
	playInBothProtocols(t, `EVALSHA 7d2a5c0821964964e7f36858db0f3c4a49951c4d 1 k 0.000001 5 2 0 0 -> ["true","0","4"]`)
}

func TestAnOperatorCanAddScripts(t *testing.T) {
	hash := func(source string) string { return redis.NewScript(source).Hash() }
	node := servertest.Start(t, 1, config.Config{RedisAddr: "127.0.0.1:0", RedisScripts: []string{
		strings.ToUpper(hash("t")) + "=traefik", hash("s") + "=spring", hash("r") + "=redis_rate",
		"f52a5b566060d79fd321d695df55bc918339c4aa=spring", // is built in, and stays what it is
	}})[0]
	play(t, connect(t, redis.Options{Addr: node.RedisAddr()}), `
		SCRIPT LOAD t -> "`+hash("t")+`"
		SCRIPT EXISTS `+hash("s")+` `+hash("x")+` -> [1,0]
		EVALSHA `+hash("t")+` 1 a 0.000001 5 2 0 0 -> ["true","0",…
		EVAL s 2 b b2 2 10 0 9 -> [1,1]
		EVAL r 1 c 10 10 60 3 -> [3,7,"-1",…
		ALLOW d 10 10 60 3 -> [3,7,"-1",…`)
}

func TestAMistakeInAnAddedScriptStopsTheNode(t *testing.T) {
	sha := strings.Repeat("a", 40)
	for entries, want := range map[string]string{
		"abc=traefik":                       "40 hex digits",
		sha:                                 "must end in =traefik",
		sha + "=laravel":                    "must end in =traefik",
		sha + "=spring " + sha + "=traefik": "two kinds",
	} {
		err := config.Config{RedisScripts: strings.Fields(entries)}.WithDefaults().Validate()
		testutil.Contains(t, entries, fmt.Sprint(err), "redis-script: ", want)
	}
}
