package redis_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/server/redis"
)

type storeFunc func(context.Context, adapter.Identity, []adapter.Request) []adapter.Result

func (f storeFunc) Decide(ctx context.Context, who adapter.Identity, requests []adapter.Request) []adapter.Result {
	return f(ctx, who, requests)
}

// startServer serves a node with the policy api. Its time stands still until you call advance.
func startServer(t *testing.T, changes ...func(*redis.Server)) (addr string, advance func(time.Duration)) {
	var elapsed atomic.Int64
	node, err := memnode.New(memnode.Config{Shards: 3, Now: func() time.Time { return time.Unix(0, elapsed.Load()) }})
	testutil.Must(t, err)
	doc, errs := policydoc.Parse([]byte("limits: [{rate: 10, per: 1s}]"), "api")
	testutil.Equal(t, "errors in the policy", len(errs), 0)
	_, err = node.Change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	testutil.Must(t, err)
	store := limiter.New(limiter.Config{Catalog: node, Shards: node})
	t.Cleanup(store.Close)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	decide := func(_ context.Context, who adapter.Identity, calls []adapter.Request) []adapter.Result {
		// The port's own deadline is too short for a slow machine.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return store.Adapter().Decide(ctx, who, calls)
	}
	logger := slog.New(slog.DiscardHandler)
	s := &redis.Server{Listener: l, Guard: guard.New(node, nil), Store: storeFunc(decide), Logger: logger}
	s.Rejections = redis.NewRejections()
	for _, change := range changes {
		change(s)
	}
	go s.Serve(t.Context())
	return l.Addr().String(), func(d time.Duration) { elapsed.Add(int64(d)) }
}

func connect(t *testing.T, o goredis.Options) *goredis.Client {
	o.ReadTimeout = time.Minute
	r := goredis.NewClient(&o)
	t.Cleanup(func() { r.Close() })
	return r
}

// scriptAliases gives the scripts readable names.
var scriptAliases = strings.NewReplacer(
	"ALLOW", "EVALSHA f52a5b566060d79fd321d695df55bc918339c4aa 1",
	"ATMOST", "EVALSHA 054143318f521948424aa25df61d7f7ba835a9d7 1",
	"SPRING", "EVALSHA 775635cca91092477cbcee85fd800accb6adc4b2 2",
	"TRAEFIK", "EVALSHA 3d93177e9b9a18f241edddc8d7e7fa1c47ae4eb6 1")

// play sends lines of "command -> reply" as one pipeline. If the reply ends in "…", only its start must match.
func play(t *testing.T, r *goredis.Client, script string) {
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
		value, err := replies[i].(*goredis.Cmd).Result()
		got, _ := json.Marshal(value)
		if err != nil {
			got = []byte(err.Error())
		}
		_, want, _ := strings.Cut(line, " -> ")
		start, isStart := strings.CutSuffix(want, "…")
		if string(got) != want && !(isStart && strings.HasPrefix(string(got), start)) {
			t.Errorf("%s, but got %s", line, got)
		}
	}
}

// playInBothProtocols plays a script against a fresh store, once in RESP2 and once in RESP3. If the script
// comes in several parts, three seconds pass between them.
func playInBothProtocols(t *testing.T, parts ...string) {
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) {
			addr, advance := startServer(t)
			r := connect(t, goredis.Options{Addr: addr, Protocol: protocol, ClientName: "x"})
			for _, part := range parts {
				play(t, r, part)
				advance(3 * time.Second)
			}
		})
	}
}
