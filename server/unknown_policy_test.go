package server_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestTheStatusNamesUnknownPoliciesFromEveryFrontEnd(t *testing.T) {
	t.Parallel()
	node := servertest.Start(t, 1, config.Config{RedisAddr: "127.0.0.1:0"})[0]
	c, ctx := servertest.Client(t, node), t.Context()
	create := func(name string) {
		_, err := c.PutPolicyYAML(ctx, name, []byte("limits: [{rate: 9, per: 1h}]"))
		testutil.Must(t, err)
	}
	post := func(path, body string) {
		resp, err := http.Post(node.HTTPURL()+path, api.MediaJSON, strings.NewReader(body))
		testutil.Must(t, err)
		resp.Body.Close()
	}
	warnings := func() string { return strings.Join(node.Cluster().Nodes[0].Warnings, "\n") }
	create("known")

	c.Take(ctx, "go", "k", 1, client.Anonymous())
	c.Take(ctx, "known", "{a}", 1, client.Also("budget", "{a}"))
	c.Peek(ctx, "typo", "k")
	post("/v1/take", `{"policy": "json", "key": "k"}`)
	post("/v1/check/proxy", "")
	conn, err := net.Dial("tcp", node.RedisAddr())
	testutil.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "*3\r\n$7\r\nRL.TAKE\r\n$5\r\nredis\r\n$1\r\nk\r\n")
	_, err = bufio.NewReader(conn).ReadString('\n')
	testutil.Must(t, err)

	if want := `unknown policies "budget", "go", "json", "proxy" and "redis";`; !strings.Contains(warnings(), want) {
		t.Fatalf("got %q, want %q", warnings(), want)
	}
	for _, name := range []string{"budget", "go", "json", "proxy", "redis"} {
		create(name)
	}
	testutil.Equal(t, "still warns", strings.Contains(warnings(), "unknown polic"), false)
}
