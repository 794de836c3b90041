package client_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/server"
	"github.com/rlstore/rlstore/internal/server/servertest"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

var hourly = api.Policy{Name: "api", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Hour), Burst: 100}}}

// openStream makes one take, and waits for the stream that the client then opens.
func openStream(t *testing.T, c *client.Client) {
	t.Helper()
	expectAllowed(t, c, "k")
	testutil.Eventually(t, "the client has a stream", func() bool { return client.IdleStreams(c) > 0 })
}

func TestAStreamFollowsTokenChanges(t *testing.T) {
	node := servertest.Start(t, 1, server.Config{Shards: 1})[0]
	created, err := servertest.Client(t, node).CreateToken(t.Context(), api.NewToken{Name: "admin", Role: api.RoleAdmin})
	testutil.Must(t, err)
	admin := servertest.Client(t, node, client.WithToken(created.Secret))
	_, err = admin.SetAuth(t.Context(), true)
	testutil.Must(t, err)
	_, err = admin.PutPolicy(t.Context(), hourly)
	testutil.Must(t, err)
	file := filepath.Join(t.TempDir(), "token")
	writeToken := func(name string) {
		created, err := admin.CreateToken(t.Context(), api.NewToken{Name: name, Role: api.RoleTake})
		testutil.Must(t, err)
		testutil.Must(t, os.WriteFile(file, []byte(created.Secret), 0o600))
	}
	writeToken("first")
	c := servertest.Client(t, node, client.WithTokenFile(file))
	openStream(t, c)

	writeToken("second")
	testutil.Must(t, admin.RevokeToken(t.Context(), "first"))
	openStream(t, c)
	testutil.Must(t, admin.RevokeToken(t.Context(), "second"))
	if _, err := c.Take(t.Context(), "api", "k", 1); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("with a revoked token: got %v, want ErrUnauthorized", err)
	}
	state, err := admin.Peek(t.Context(), "api", "k")
	testutil.Must(t, err)
	testutil.Equal(t, "the tokens left after two takes", state.Remaining, 98)
}

// newStreamingClient returns a client with an open stream to a real node.
func newStreamingClient(t *testing.T) (*client.Client, *server.Server) {
	t.Helper()
	node := servertest.Start(t, 1, server.Config{Shards: 1})[0]
	c := servertest.Client(t, node)
	_, err := c.PutPolicy(t.Context(), hourly)
	testutil.Must(t, err)
	openStream(t, c)
	return c, node
}

func TestTakesReuseAStream(t *testing.T) {
	c, _ := newStreamingClient(t)
	if !client.SendStopped(t.Context(), c) {
		t.Error("a stopped attempt has used the stream")
	}
	for want := int64(98); want > 90; want-- {
		d, err := c.Take(t.Context(), "api", "k", 1)
		testutil.Must(t, err)
		testutil.Equal(t, "the tokens left", d.Remaining, want)
	}
	if _, err := c.Take(t.Context(), "missing", "k", 1); !errors.Is(err, client.ErrUnknownPolicy) {
		t.Errorf("got %v, want ErrUnknownPolicy", err)
	}
	testutil.Equal(t, "the number of streams", client.IdleStreams(c), 1)
}

func TestATakeAfterTheNodeHasStoppedIsNotApplied(t *testing.T) {
	c, node := newStreamingClient(t)
	node.Abort(nil)
	testutil.Eventually(t, "the client has seen the stream close", func() bool { return client.IdleStreams(c) == 0 })
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Take(ctx, "api", "k", 1); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}

// Some proxies pass on the node's offer, but not the client's request for a stream.
func TestARefusedStreamIsNotRequestedForEveryBatch(t *testing.T) {
	f := newFake(t, 1, 1)
	node := f.handler(0)
	var upgrades atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			upgrades.Add(1)
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("Upgrade", wire.StreamProtocol)
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	f.advertised = map[int]string{0: proxy.URL}
	c := newClient(t, []string{proxy.URL})
	expectAllowed(t, c, "k")
	testutil.Eventually(t, "the client has asked for a stream", func() bool { return upgrades.Load() > 0 })
	for range 20 {
		expectAllowed(t, c, "k")
	}
	testutil.Equal(t, "the requests for a stream", upgrades.Load(), 1)
}
