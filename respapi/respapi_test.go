package respapi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/respapi"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/servertest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// frozen serves a store whose time stands still.
func frozen(t *testing.T) (*rltest.Store, string) {
	store := rltest.New(t, "{name: api, limits: [{rate: 10, per: 1s}]}")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	c := store.Client()
	go (&respapi.Server{
		Listener: l,
		Authorize: func(string, string, api.Role) (*api.Token, api.Caller, error) {
			return &api.Token{Role: api.RoleAdmin}, api.Caller{}, nil
		},
		Decide: func(_ context.Context, _ api.Caller, calls []api.Call) []api.Answer {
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

var expand = strings.NewReplacer(
	"ALLOW", "EVALSHA f52a5b566060d79fd321d695df55bc918339c4aa 1", "ATMOST", "EVALSHA 054143318f521948424aa25df61d7f7ba835a9d7 1",
	"SPRING", "EVALSHA 775635cca91092477cbcee85fd800accb6adc4b2 2", "TRAEFIK", "EVALSHA 3d93177e9b9a18f241edddc8d7e7fa1c47ae4eb6 1")

// play sends lines of "command -> start of the reply" as one pipeline.
func play(t *testing.T, r *redis.Client, script string) {
	t.Helper()
	pipe, lines := r.Pipeline(), strings.Split(strings.TrimSpace(script), "\n")
	for _, line := range lines {
		command, _, _ := strings.Cut(expand.Replace(line), " -> ")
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

func TestReplies(t *testing.T) {
	for _, protocol := range []int{2, 3} {
		store, addr := frozen(t)
		r := connect(t, redis.Options{Addr: addr, Protocol: protocol, ClientName: "x"})
		play(t, r, `
			CL.THROTTLE user 15 30 60 -> [0,16,15,-1,2]
			cl.throttle user 99 30 60 -> [0,100,98,-1,4]
			DEL user nobody -> 1
			CL.THROTTLE user 0 1 2 1 -> [0,1,0,-1,2]
			CL.THROTTLE user 0 1 2 1 -> [1,1,0,2,2]
			CL.THROTTLE five 4 1 1 6 -> [1,5,5,-1,0]
			CL.THROTTLE five 4 1 1 -1 -> ERR invalid-request quantity
			CL.THROTTLE five 4 1 99999999999 -> ERR invalid-request
			CL.THROTTLE five 4 NaN 1 -> ERR invalid-request count
			CL.THROTTLE five 4 1 1 5 -> [0,5,0,-1,5]
			ALLOW a 10 10 60 3 -> [3,7,"-1","18"]
			ALLOW a 10 10 60 1000 -> [0,0,"5958","18"]
			ALLOW b 1 1 0.5 1 -> [1,0,"-1","0.5"]
			SPRING s t 2 10 1700000000 9 -> [1,1]
			SPRING s t 2 10 1800000000 2 -> [0,1]
			SPRING s t 2 10 0 11 -> [0,1]
			SPRING z t 2 0 0 1 -> [0,0]
			TRAEFIK m 0.000000016666666666666667 1 2 0 500000 -> ["true","0","0"]
			TRAEFIK m 0.000000016666666666666667 1 2 0 500000 -> ["true","60000000","0"]
			TRAEFIK m 0.000000016666666666666667 1 2 0 60000000 -> ["true","60000000","-1"]
			RL.TAKE api k 8 id -> [1,10,2,0,800]
			RL.TAKE api k 8 id -> [1,10,2,0,800]
			RL.TAKE api k 3 -> [0,10,2,100,800]
			RL.TAKE nope k -> ERR unknown-policy
			RL.TAKE api -> ERR wrong number
			EVALSHA abc 0 -> NOSCRIPT
			EVAL return 0 -> ERR rlstore runs no Lua
			SCRIPT EXISTS abc eec77786d43c65f7fd568900b5d2b63b692318dc -> [0,1]
			HELLO 4 -> NOPROTO
			CLIENT GETNAME -> "x"
			SELECT 1 -> ERR
			GET k -> ERR unknown command 'GET'; rlstore supports AUTH, CL.THROTTLE`)
		store.Advance(3 * time.Second)
		play(t, r, `
			CL.THROTTLE five 4 1 1 -> [0,5,2,-1,3]
			CL.THROTTLE five 4 1 1 0 -> [0,5,2,-1,3]
			CL.THROTTLE five 4 1 1 5 -> [1,5,2,3,3]
			ATMOST a 10 10 60 99 -> [7,0,"-1","57"]
			ATMOST a 10 10 60 99 -> [0,0,"3","57"]`)
	}
}

func TestBadInputEndsTheConnection(t *testing.T) {
	_, addr := frozen(t)
	for sent, want := range map[string]string{
		"QUIT": "+OK", "*99999999": "-ERR Protocol", "*1\r\n$99999999": "-ERR Protocol", "*1\r\n$-1": "-ERR Protocol", "POST / HTTP/1.1": "-ERR unknown",
	} {
		conn, err := net.Dial("tcp", addr)
		must(t, err)
		fmt.Fprintf(conn, "PING\r\n%s\r\nECHO late\r\n", sent)
		if got, _ := io.ReadAll(conn); !strings.HasPrefix(string(got), "+PONG\r\n"+want) || strings.Contains(string(got), "late") {
			t.Errorf("%q got %q", sent, got)
		}
		conn.Close()
	}
}

func TestRedisRateGetsTheSameResultsAsWithRedis(t *testing.T) {
	socket := t.TempDir() + "/s"
	process := exec.CommandContext(t.Context(), "redis-server", "--port", "0", "--unixsocket", socket, "--save", "")
	if err := process.Start(); err != nil {
		t.Skip("this needs redis-server (apt-get install redis-server): ", err)
	}
	t.Cleanup(func() { process.Wait() })
	must(t, poll.Until(t.Context(), 10*time.Millisecond, func() bool { _, err := os.Stat(socket); return err == nil }))
	node := servertest.Start(t, 3, server.Config{RedisAddr: "127.0.0.1:0"})[0]
	ours := redis_rate.NewLimiter(connect(t, redis.Options{Addr: node.RedisAddr()}))
	theirs := redis_rate.NewLimiter(connect(t, redis.Options{Network: "unix", Addr: socket}))
	seed := testutil.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	limit := redis_rate.Limit{Rate: 24, Period: 24 * time.Hour, Burst: 10}
	for i := range 300 {
		key, n, op := fmt.Sprint("\x00", random.IntN(5)), random.IntN(13), random.IntN(5)
		run := func(l *redis_rate.Limiter) string {
			allow := l.AllowN
			if op == 0 {
				must(t, l.Reset(t.Context(), key))
			} else if op == 1 {
				allow = l.AllowAtMost
			}
			r, err := allow(t.Context(), key, limit, n)
			must(t, err)
			return fmt.Sprint(r.Allowed, r.Remaining, r.RetryAfter == -1, r.RetryAfter.Round(time.Hour), r.ResetAfter.Round(time.Hour))
		}
		if got, want := run(ours), run(theirs); got != want {
			t.Fatalf("step %d, operation %d with cost %d: got %s, but Redis says %s", i, op, n, got, want)
		}
	}
}

func TestThePortHasTheCertificatesAndTokensOfTheAPI(t *testing.T) {
	dir, root := t.TempDir(), strings.Repeat("secret", 8)
	must(t, errors.Join(certs.CreateCA(dir), certs.CreateNode(dir, "n", "rlstore", []string{"127.0.0.1"}), os.WriteFile(dir+"/root", []byte(root), 0o600)))
	ca, _ := os.ReadFile(dir + "/ca/ca.crt")
	conf := &tls.Config{RootCAs: x509.NewCertPool()}
	conf.RootCAs.AppendCertsFromPEM(ca)
	node := servertest.Start(t, 1, server.Config{RedisAddr: "127.0.0.1:0", CertsDir: dir + "/n", RootTokenFile: dir + "/root"})[0]
	admin := servertest.Client(t, node, client.WithTLS(conf.Clone()), client.WithToken(root))
	with := func(name string, namespaces ...string) *redis.Client {
		token, err := admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: api.RoleTake, Namespaces: namespaces})
		must(t, err)
		return connect(t, redis.Options{Addr: node.RedisAddr(), TLSConfig: conf, Password: token.Secret})
	}
	play(t, connect(t, redis.Options{Addr: node.RedisAddr(), TLSConfig: conf}), "PING -> NOAUTH\nAUTH x -> WRONGPASS\nAUTH me "+root+" -> \"OK\nDEL k -> 0")
	play(t, with("team", "shop"), "RL.TAKE shop/a k -> ERR unknown-policy\nRL.TAKE bank/a k -> ERR forbidden\nALLOW a 1 1 1 1 -> ERR forbidden")
	app := with("app")
	play(t, app, "ALLOW a 1 1 1 1 -> [1\nDEL a -> ERR forbidden")
	must(t, admin.RevokeToken(t.Context(), "app"))
	play(t, app, "ALLOW a 1 1 1 1 -> NOAUTH")

	if _, err := server.New(server.Config{RedisAddr: "0.0.0.0:6379"}); err == nil || !strings.Contains(err.Error(), "redis-addr: other machines") {
		t.Errorf("an open port without a certificate: %v", err)
	}
}
