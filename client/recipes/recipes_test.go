// Package recipes tests the recipes of docs/go-reference.md that span several packages.
package recipes

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAServerThatEndsItsWebSocketsFreesTheirPermits(t *testing.T) {
	store := rltest.New(t, "{name: chat, limits: [{algorithm: concurrency, max: 1}]}")
	c, ctx, mux := store.Client(), t.Context(), http.NewServeMux()
	permits := rlhttp.New(c, "chat", rlhttp.WithPermit())
	chat := func(stopping context.Context) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer context.AfterFunc(stopping, func() { conn.Close() })()
			io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: chat\r\n\r\n")
			io.Copy(io.Discard, conn)
		}
	}
	stopping, stop := context.WithCancel(context.Background())
	var sockets sync.WaitGroup
	mux.HandleFunc("/chat", func(w http.ResponseWriter, r *http.Request) {
		sockets.Add(1)
		defer sockets.Done()
		permits(chat(stopping)).ServeHTTP(w, r)
	})
	site := httptest.NewServer(mux)
	defer site.Close()
	for _, status := range []int{101, 429} {
		r, err := site.Client().Get(site.URL + "/chat")
		testutil.Must(t, err)
		defer r.Body.Close()
		testutil.Equal(t, "the status", r.StatusCode, status)
	}

	server := site.Config
	err := server.Shutdown(ctx)
	stop()
	sockets.Wait()
	c.Close()
	testutil.Must(t, err)
	permit, err := store.Client().Acquire(ctx, "chat", "127.0.0.1")
	testutil.Must(t, err)
	testutil.Equal(t, "the permit is free", permit.Allowed, true)
}

func Example_raiseARate() {
	store, _ := rltest.Open("{name: api, limits: [{rate: 100, per: 1h}], plans: {pro: [{rate: 5000}]}}")
	defer store.Close()
	c, ctx := store.Client(), context.Background()
	c.SetPlan(ctx, "api", "acme", "pro", 0)

	p, _ := c.Policy(ctx, "api")
	limit := &p.Limits[0]
	if limit.Burst == limit.Rate {
		limit.Burst = 0 // the default, which follows the rate of the policy and of each plan
	}
	limit.Rate = 120
	c.PutPolicy(ctx, p)

	free, _ := c.Peek(ctx, "api", "ann")
	pro, _ := c.Peek(ctx, "api", "acme")
	fmt.Println(free.Limit, pro.Limit)
	// Output: 120 5000
}

func Example_limitsFromADatabase() {
	store, _ := rltest.Open("{name: api, limits: [{rate: 100, per: 1s, burst: 200}]}")
	defer store.Close()
	c, ctx := store.Client(), context.Background()
	customer := struct {
		ID   string
		Rate int64
	}{"acme", 500}
	c.Take(ctx, "api", "acme", 150)

	_, err := c.PutOverride(ctx, "api", api.Override{
		Key:    customer.ID,
		Limits: []api.Limit{{Rate: customer.Rate, Burst: 2 * customer.Rate}},
	})

	d, _ := c.Take(ctx, "api", "acme", 1000)
	fmt.Println(d.Allowed, d.Remaining, d.Limit, err)
	// Output: false 850 1000 <nil>
}

func Example_limitsWithEachTake() {
	store, _ := rltest.Open("")
	defer store.Close()
	c, ctx := store.Client(), context.Background()
	for _, customer := range []struct {
		ID   string
		Rate int64
	}{{"acme", 2}, {"acme", 1}} {
		limit := api.Limit{Rate: customer.Rate, Per: api.Duration(time.Hour)}
		d, err := c.Take(ctx, "", customer.ID, 1, client.NamedInline("api", limit))
		fmt.Println(d.Allowed, err)
	}
	// Output:
	// true <nil>
	// false <nil>
}
