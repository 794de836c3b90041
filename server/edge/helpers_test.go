package edge_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/servertest"
)

const rootToken = "the-root-token-of-the-edge-tests"

// A site is a node or an edge, as a caller sees it.
type site struct {
	url, redisAddr string
	token          string
	tls            *tls.Config
	home           *client.Client // of an edge
}

// home is a node that requires access tokens.
type home struct {
	site
	admin *client.Client
}

func startHome(t testing.TB) home {
	cfg := config.Config{RedisAddr: process.FreeAddr(), RootTokenFile: filepath.Join(t.TempDir(), "token")}
	cfg.AllowInlineLimits = true
	testutil.Must(t, os.WriteFile(cfg.RootTokenFile, []byte(rootToken), 0o600))
	node := servertest.Start(t, 1, cfg)[0]
	return home{
		site{url: node.HTTPURL(), redisAddr: cfg.RedisAddr, token: rootToken},
		servertest.Client(t, node, client.WithToken(rootToken)),
	}
}

func (h home) mustPut(t testing.TB, name, doc string) {
	t.Helper()
	_, err := h.admin.PutPolicyYAML(t.Context(), name, []byte(doc))
	testutil.Must(t, err)
}

// startEdge runs an edge with the root token, unless opts say otherwise. It doesn't wait for home.
func startEdge(t testing.TB, homeURL string, cfg edge.Config, opts ...client.Option) site {
	opts = append([]client.Option{client.WithToken(rootToken), client.WithTimeout(time.Minute)}, opts...)
	c, err := client.New(strings.Split(homeURL, ","), opts...)
	testutil.Must(t, err)
	cfg.HTTPAddr, cfg.RedisAddr = process.FreeAddr(), process.FreeAddr()
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	ended := make(chan error)
	go func() { ended <- edge.Run(t.Context(), cfg, c) }()
	t.Cleanup(func() {
		defer c.Close()
		testutil.Must(t, <-ended)
	})
	testutil.EventuallyOK(t, "the edge listens", func() error {
		conn, err := net.Dial("tcp", cfg.RedisAddr) // it opens last
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return site{url: "http://" + cfg.HTTPAddr, redisAddr: cfg.RedisAddr, home: c}
}

type response struct {
	status int
	header http.Header
	body   string
}

// send sends a request such as `POST /v1/take {"key":"k"}`. headers are like "Name: value".
func (s site) send(t testing.TB, request string, headers ...string) response {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, s.url+path, strings.NewReader(body))
	testutil.Must(t, err)
	req.Header.Set("Content-Type", api.MediaJSON)
	if s.token != "" {
		req.Header.Set("Authorization", "Bearer "+s.token)
		req.Header.Set(api.HeaderToken, s.token)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	resp, err := (&http.Transport{TLSClientConfig: s.tls, DisableKeepAlives: true}).RoundTrip(req)
	testutil.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testutil.Must(t, err)
	return response{resp.StatusCode, resp.Header, string(text)}
}

// want sends a request, and checks the response's status and parts of its body.
func (s site) want(t testing.TB, request string, status int, parts ...string) {
	t.Helper()
	r := s.send(t, request)
	testutil.Equal(t, request+": the status with "+r.body, r.status, status)
	testutil.Contains(t, request, r.body, parts...)
}

// await repeats a request until the body of the response contains part.
func (s site) await(t testing.TB, request, part string) {
	t.Helper()
	testutil.EventuallyOK(t, request+" gets "+part, func() error {
		if r := s.send(t, request); !strings.Contains(r.body, part) {
			return fmt.Errorf("got %s", r.body)
		}
		return nil
	})
}

func take(policy string) string { return `POST /v1/take {"policy":"` + policy + `","key":"k"}` }

// command sends a Redis command, and returns the reply or the error as text.
func (s site) command(ctx context.Context, command string) string {
	r := redis.NewClient(&redis.Options{
		Addr: s.redisAddr, Password: s.token, TLSConfig: s.tls, ReadTimeout: time.Minute, MaxRetries: -1,
	})
	defer r.Close()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	reply, err := r.Do(ctx, args...).Result()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}
