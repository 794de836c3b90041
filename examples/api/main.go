// Command api is an HTTP API with a free and a pro plan. rlstore stores each customer's plan, and
// each customer has one bucket that all API servers share.
//
// Start rlstore, create the policy, and start the API:
//
//	go run ./cmd/rlstore dev
//	go run ./cmd/rlstore policy apply -f examples/api/policies.yaml
//	go run ./examples/api
//
// Call it as Ann, who has the free plan. The sixth call within a minute gets the status 429:
//
//	curl -i -H 'X-Api-Key: ann-secret' http://127.0.0.1:8080/hello
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
)

func main() {
	endpoints := flag.String("endpoints", "http://127.0.0.1:8101,http://127.0.0.1:8102,http://127.0.0.1:8103",
		"URLs of the rlstore nodes")
	flag.Parse()
	if err := run(strings.Split(*endpoints, ",")); err != nil {
		log.Fatal(err) // not in run, where it would skip Close
	}
}

// run serves until it receives a signal, then finishes the open requests and closes the client.
func run(endpoints []string) error {
	c, err := client.New(endpoints, client.WithTimeout(3*time.Second))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: "127.0.0.1:8080", Handler: newAPI(c)}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	log.Print("serving http://127.0.0.1:8080/hello")
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		stop() // a second signal exits immediately
		return server.Shutdown(context.Background())
	}
}

// customers are listed by API key. A real API would use its database.
var customers = map[string]string{
	"ann-secret": "ann",
	"bob-secret": "bob",
}

func newAPI(c *client.Client) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /hello", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "Hello, %s!\n", caller(r))
	})
	limit := rlhttp.New(c, "api", rlhttp.WithKey(caller))
	return authenticate(limit(mux))
}

type callerKey struct{}

// authenticate runs before the limit, so that callers can't spend other customers' tokens.
func authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, ok := customers[r.Header.Get("X-Api-Key")]
		if !ok {
			http.Error(w, "unknown API key", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, c)))
	})
}

func caller(r *http.Request) string { return r.Context().Value(callerKey{}).(string) }
