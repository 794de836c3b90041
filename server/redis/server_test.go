package redis_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/redis"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestUnsupportedCommandsLeaveTheConnectionUsable(t *testing.T) {
	playInBothProtocols(t, `
		HELLO 4 -> NOPROTO unsupported protocol version; use 2 or 3
		SELECT -1 -> ERR invalid…
		GET k -> ERR unknown command 'GET'; rlstore supports AUTH, CL.THROTTLE…
		CLIENT GETNAME -> "x"
	`)
}

func TestEachDatabaseHasItsOwnBucketsButSharesPolicies(t *testing.T) {
	const takes = `
		SPRING s.tokens s.time 1 1 0 1 -> [1,0]
		SPRING s.tokens s.time 1 1 0 1 -> [0,0]
		ALLOW a 1 1 1 1 -> [1,0,…
		ATMOST m 1 1 1 1 -> [1,0,…
		TRAEFIK t 0.000001 1 2 0 0 -> ["true","0","0"]
		CL.THROTTLE c 0 1 1 -> [0,1,0,-1,1]`
	addr, _ := startServer(t)
	for db := range 3 {
		r := connect(t, goredis.Options{Addr: addr, DB: db})
		play(t, r, takes)
		play(t, r, fmt.Sprintf("RL.TAKE api k -> [1,10,%d,…", 9-db))
	}
	play(t, connect(t, goredis.Options{Addr: addr, DB: 1}), `
		DEL c -> 1
		CL.THROTTLE c 0 1 1 -> [0,1,0,-1,1]
		SELECT x -> ERR invalid…
		DEL c -> 1
		SELECT 0 -> "OK"
		CL.THROTTLE c 0 1 1 -> [1,1,0,1,1]
	`)
}

// Client libraries send these when they connect.
func TestConnectionCommandsReplyLikeRedis(t *testing.T) {
	playInBothProtocols(t, `
		SELECT 0 -> "OK"
		PING hi -> "hi"
		INFO -> "# Server\r\nredis_version:7.…
		COMMAND -> []
		COMMAND count -> 18
		COMMAND INFO get set -> [null,null]
		CLIENT ID -> 1
	`)
	addr, _ := startServer(t)
	for _, protocol := range []int{2, 3} { // each protocol encodes null differently
		play(t, connect(t, goredis.Options{Addr: addr, Protocol: protocol}), "CLIENT GETNAME -> redis: nil")
	}
}

func TestATransactionAppliesNothing(t *testing.T) {
	playInBothProtocols(t, `
		CL.THROTTLE k 4 1 1 -> [0,5,4,-1,1]
		MULTI -> "OK"
		CL.THROTTLE k 4 1 1 -> ERR rlstore has no transactions…
	`, `
		MULTI -> ERR rlstore has no transactions…
		ATMOST k 5 1 1 1 -> ERR rlstore has no transactions…
		EXEC -> EXECABORT…
		EXEC -> ERR EXEC without MULTI
		CL.THROTTLE k 4 1 1 -> [0,5,4,-1,1]
		MULTI -> "OK"
		DEL k -> ERR rlstore has no transactions…
		DISCARD -> "OK"
		DISCARD -> ERR DISCARD without MULTI
		MULTI -> "OK"
		EXEC -> []
		CL.THROTTLE k 4 1 1 -> [0,5,3,-1,2]
	`)
	addr, _ := startServer(t)
	r := connect(t, goredis.Options{Addr: addr})
	_, err := r.TxPipelined(t.Context(), func(p goredis.Pipeliner) error {
		return p.Do(t.Context(), "RL.TAKE", "api", "k", 10).Err()
	})
	testutil.Contains(t, "the error of go-redis", fmt.Sprint(err), "no transactions")
	play(t, r, "RL.TAKE api k 10 -> [1,10,0,0,1000]")
}

func TestErrorsSayWhetherARetryIsSafe(t *testing.T) {
	addr, _ := startServer(t, func(s *redis.Server) {
		s.Store = storeFunc(func(_ context.Context, _ adapter.Identity, all []adapter.Request) (failed []adapter.Result) {
			for _, r := range all {
				failed = append(failed, adapter.Result{Err: api.NewProblem(api.Code(r.Key), "a test")})
			}
			return failed
		})
	})
	play(t, connect(t, goredis.Options{Addr: addr, MaxRetries: -1}), `
		RL.TAKE api no-leader -> TRYAGAIN no-leader a test
		RL.TAKE api outcome-unknown -> ERR outcome-unknown a test
		DEL no-leader -> TRYAGAIN no-leader a test
		DEL no-leader no-leader -> TRYAGAIN no-leader…
		DEL no-leader outcome-unknown -> ERR outcome-unknown some keys may have been reset…`)
}

func TestBadInputEndsTheConnection(t *testing.T) {
	addr, _ := startServer(t)
	for sent, want := range map[string]string{
		"QUIT":            "+OK",
		"*99999999":       "-ERR Protocol",
		"*1\r\n$99999999": "-ERR Protocol",
		"*1\r\n$-1":       "-ERR Protocol",
		"POST / HTTP/1.1": "-ERR unknown",
	} {
		conn, err := net.Dial("tcp", addr)
		testutil.Must(t, err)
		fmt.Fprintf(conn, "PING\r\n%s\r\nECHO late\r\n", sent)
		got, _ := io.ReadAll(conn)
		if !strings.HasPrefix(string(got), "+PONG\r\n"+want) || strings.Contains(string(got), "late") {
			t.Errorf("%q: got %q, want +PONG, %s and no further reply", sent, got, want)
		}
		conn.Close()
	}
}

func TestAPanicEndsOnlyItsConnection(t *testing.T) {
	var calls atomic.Int32
	addr, _ := startServer(t, func(s *redis.Server) {
		s.Store = storeFunc(func(context.Context, adapter.Identity, []adapter.Request) []adapter.Result {
			calls.Add(1)
			panic("a bug")
		})
	})
	conn, err := net.Dial("tcp", addr)
	testutil.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "RL.TAKE api k\r\n")
	got, _ := io.ReadAll(conn)
	testutil.Equal(t, "the reply", string(got), "")
	testutil.Equal(t, "the number of attempts to charge", calls.Load(), 1)
	play(t, connect(t, goredis.Options{Addr: addr}), `PING -> "PONG"`)
}

func TestThePortUsesTheAPIsCertificatesAndTokens(t *testing.T) {
	dir, root := t.TempDir(), strings.Repeat("secret", 8)
	testutil.Must(t, certs.CreateCA(dir))
	testutil.Must(t, certs.CreateNode(dir, "n", "rlstore", []string{"127.0.0.1"}))
	testutil.Must(t, os.WriteFile(dir+"/root", []byte(root), 0o600))
	ca, err := os.ReadFile(dir + "/ca/ca.crt")
	testutil.Must(t, err)
	conf := &tls.Config{RootCAs: x509.NewCertPool()}
	conf.RootCAs.AppendCertsFromPEM(ca)
	cfg := config.Config{RedisAddr: "127.0.0.1:0", CertsDir: dir + "/n", RootTokenFile: dir + "/root"}
	node := servertest.Start(t, 1, cfg)[0]
	admin := servertest.Client(t, node, client.WithTLS(conf.Clone()), client.WithToken(root))
	connectAs := func(t *testing.T, name string, namespaces ...string) *goredis.Client {
		request := api.NewToken{Name: name, Role: api.RoleTake, Namespaces: namespaces}
		token, err := admin.CreateToken(t.Context(), request)
		testutil.Must(t, err)
		return connect(t, goredis.Options{Addr: node.RedisAddr(), TLSConfig: conf, Password: token.Secret})
	}
	t.Run("no token", func(t *testing.T) {
		play(t, connect(t, goredis.Options{Addr: node.RedisAddr(), TLSConfig: conf}), `
			PING -> NOAUTH…
			INCR k -> ERR unknown command…
			AUTH x -> WRONGPASS the password must be a valid rlstore access token
			HELLO 3 AUTH me x -> WRONGPASS…
			AUTH me `+root+` -> "OK"
			DEL k -> 0`)
		if warnings := fmt.Sprint(node.Cluster().Nodes[0].Warnings); strings.Contains(warnings, "Redis port") {
			t.Errorf("a caller without a token raised a warning: %s", warnings)
		}
	})
	t.Run("only connections with a token stay open", func(t *testing.T) {
		send := func(command string) net.Conn {
			conn, err := tls.Dial("tcp", node.RedisAddr(), conf)
			testutil.Must(t, err)
			t.Cleanup(func() { conn.Close() })
			fmt.Fprintf(conn, "%s\r\n", command)
			return conn
		}
		authenticated, wrongToken := send("AUTH "+root), send("AUTH x")
		noHandshake, err := net.Dial("tcp", node.RedisAddr())
		testutil.Must(t, err)
		defer noHandshake.Close()
		for _, conn := range []net.Conn{wrongToken, noHandshake} {
			conn.SetDeadline(time.Now().Add(20 * time.Second))
			_, err := io.ReadAll(conn)
			testutil.Must(t, err)
		}
		fmt.Fprint(authenticated, "QUIT\r\n")
		got, _ := io.ReadAll(authenticated)
		testutil.Equal(t, "the replies", string(got), "+OK\r\n+OK\r\n")
	})
	t.Run("token with a namespace", func(t *testing.T) {
		play(t, connectAs(t, "team", "shop"), `
			RL.TAKE shop/a k -> ERR unknown-policy…
			RL.TAKE bank/a k -> ERR forbidden…
			ALLOW a 1 1 1 1 -> ERR forbidden…`)
	})
	t.Run("token that gets revoked", func(t *testing.T) {
		app := connectAs(t, "app")
		play(t, app, `
			ALLOW a 1 1 1 1 -> [1…
			DEL a -> ERR forbidden…
			INCR a -> ERR unknown command…`)
		testutil.Eventually(t, "the cluster's status names the caller", func() bool {
			warnings := fmt.Sprint(node.Cluster().Nodes[0].Warnings)
			return strings.Contains(warnings, `rejected the command INCR from 127.0.0.1 with the token "app"`)
		})
		testutil.Must(t, admin.RevokeToken(t.Context(), "app"))
		play(t, app, "ALLOW a 1 1 1 1 -> NOAUTH…")
	})
}

func TestAPublicPortNeedsACertificate(t *testing.T) {
	_, err := server.New(config.Config{RedisAddr: "0.0.0.0:6379"})
	if err == nil || !strings.Contains(err.Error(), "redis-addr: other machines") {
		t.Errorf("got %v, want an error about redis-addr", err)
	}
}
