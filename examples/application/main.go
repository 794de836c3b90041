// Command application is a notes service with ten limits. server.mjs is the same in Express, and server.py in FastAPI.
//
// It expects a gateway on the same machine, which checks each caller's session, sets X-User and X-Tier, and adds to
// X-Forwarded-For. With rlstore dev -f examples/application/policies.yaml running, try this four times:
//
//	curl -i -H 'X-User: ann' http://127.0.0.1:8080/search
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	endpoints := cmp.Or(os.Getenv("RLSTORE_ENDPOINTS"), "http://127.0.0.1:8101")
	c, err := client.New(strings.Split(endpoints, ","), client.WithToken(os.Getenv("RLSTORE_TOKEN")))
	if err != nil {
		return err
	}
	defer c.Close()

	addr := "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "8080")
	server := &http.Server{Addr: addr, Handler: routes(c), ReadHeaderTimeout: 10 * time.Second}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	stopped := make(chan error, 1)
	context.AfterFunc(ctx, func() { stopped <- server.Shutdown(context.Background()) })
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return <-stopped
}

func routes(c *client.Client) http.Handler {
	byAddress := rlhttp.WithKey(rlhttp.ByIP(netip.MustParsePrefix("127.0.0.1/32")))
	byUser := rlhttp.WithKey(rlhttp.ByHeader("X-User"))

	site := rlhttp.New(c, "notes/site", byAddress)
	writes := rlhttp.New(c, "notes/writes", byUser)
	quota := rlhttp.New(c, "notes/quota", byUser,
		rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status >= 500 }))

	searches := rlhttp.New(c, "", byUser, rlhttp.WithPolicy(func(r *http.Request) string {
		if r.Header.Get("X-Tier") == "pro" {
			return "notes/search-pro"
		}
		return "notes/search-free"
	}))

	attempts := rlhttp.New(c, "notes/login-address", byAddress)
	failures := rlhttp.New(c, "notes/login-account", rlhttp.WithKey(account), rlhttp.RefundOnSuccess())

	signups := rlhttp.New(c, "notes/signup", byAddress,
		rlhttp.OnDenied(func(w http.ResponseWriter, _ *http.Request, d client.Decision) {
			w.WriteHeader(http.StatusTooManyRequests)
			fmt.Fprintf(w, "An address can create %d accounts an hour.", d.Limit)
		}))

	uploads := rlhttp.New(c, "notes/uploads", byUser, rlhttp.WithCost(kibibytes))
	exports := rlhttp.New(c, "notes/exports", byUser, rlhttp.WithPermit())

	mux := http.NewServeMux()
	mux.Handle("GET /search", searches(quota(done)))
	mux.Handle("POST /notes", writes(quota(done)))
	mux.Handle("POST /login/{account}", attempts(failures(login)))
	mux.Handle("POST /signup", signups(done))
	mux.Handle("POST /uploads", writes(uploads(quota(done))))
	mux.Handle("POST /exports", exports(quota(export)))
	return site(mux)
}

// account normalizes an account name, so that other spellings of it don't get extra attempts.
func account(r *http.Request) string {
	return strings.ToLower(strings.TrimSpace(r.PathValue("account")))
}

// kibibytes returns the size of an upload. The gateway buffers it, so it has a length.
func kibibytes(r *http.Request) int64 { return max(1, (r.ContentLength+1023)/1024) }

// These handlers are placeholders for the real work.
var (
	done = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "done") })

	login = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if password, _ := io.ReadAll(io.LimitReader(r.Body, 1024)); string(password) != "open sesame" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		rlhttp.MarkSuccess(r.Context())
	})

	// export runs until it has read the format, and fails unless the format is csv.
	export = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if format, _ := io.ReadAll(io.LimitReader(r.Body, 1024)); string(format) != "csv" {
			w.WriteHeader(http.StatusNotImplemented)
		}
	})
)
