package respapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/auth"
	"github.com/rlstore/rlstore/internal/memnode"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/respapi"
)

// startServer serves a store whose time stands still.
func startServer(t *testing.T) (*rltest.Store, string) {
	store := rltest.New(t, "{name: api, limits: [{rate: 10, per: 1s}]}")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	authOff, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now})
	testutil.Must(t, err)
	c := store.Client()
	go (&respapi.Server{
		Listener: l,
		Guard:    auth.NewGuard(authOff, nil),
		Decide: func(_ context.Context, _ api.Caller, calls []adapter.Call) []adapter.Answer {
			return c.Decide(t.Context(), calls)
		},
	}).Serve(t.Context())
	return store, l.Addr().String()
}

func connect(t *testing.T, o redis.Options) *redis.Client {
	o.ReadTimeout = time.Minute
	r := redis.NewClient(&o)
	t.Cleanup(func() { r.Close() })
	return r
}

// scriptAliases gives the scripts readable names.
var scriptAliases = strings.NewReplacer(
	"ALLOW", "EVALSHA f52a5b566060d79fd321d695df55bc918339c4aa 1",
	"ATMOST", "EVALSHA 054143318f521948424aa25df61d7f7ba835a9d7 1",
	"SPRING", "EVALSHA 775635cca91092477cbcee85fd800accb6adc4b2 2",
	"TRAEFIK", "EVALSHA 3d93177e9b9a18f241edddc8d7e7fa1c47ae4eb6 1")

// play sends lines of "command -> start of the reply" as one pipeline.
func play(t *testing.T, r *redis.Client, script string) {
	t.Helper()
	pipe, lines := r.Pipeline(), strings.Split(strings.TrimSpace(script), "\n")
	for _, line := range lines {
		command, _, _ := strings.Cut(scriptAliases.Replace(line), " -> ")
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		pipe.Do(t.Context(), args...)
	}
	replies, _ := pipe.Exec(t.Context())
	for i, line := range lines {
		value, err := replies[i].(*redis.Cmd).Result()
		got, _ := json.Marshal(value)
		if err != nil {
			got = []byte(err.Error())
		}
		if _, want, _ := strings.Cut(line, " -> "); !strings.HasPrefix(string(got), want) {
			t.Errorf("%s, but got %s", line, got)
		}
	}
}

// playInBothProtocols plays a script against a fresh store, once in RESP2 and once in RESP3. If the script
// comes in several parts, three seconds pass between them.
func playInBothProtocols(t *testing.T, parts ...string) {
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) {
			store, addr := startServer(t)
			r := connect(t, redis.Options{Addr: addr, Protocol: protocol, ClientName: "x"})
			for _, part := range parts {
				play(t, r, part)
				store.Advance(3 * time.Second)
			}
		})
	}
}
