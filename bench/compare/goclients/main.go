// Command goclients generates load through many Go clients, as separate API servers would. It is a separate program so
// that it can also be built against the last release's client.
//
//	goclients [FLAGS] URL...
//
// It prints JSON lines: {"Second": a loadgen.Progress} for each second of an open-loop run, followed by {"Result": a
// loadgen.Result}.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
)

func main() {
	var load loadgen.Config
	flag.Func("load", "a loadgen.Config as `JSON`", func(s string) error { return json.Unmarshal([]byte(s), &load) })
	flag.DurationVar(&load.Warmup, "warmup", 0, "`duration` of the warm-up")
	flag.DurationVar(&load.Duration, "duration", 0, "`duration` of the measurement")
	count := flag.Int("clients", 1, "`number` of clients")
	timeout := flag.Duration("timeout", 10*time.Second, "`duration` after which a take fails")
	ca := flag.String("tls-ca", "", "`file` with the certificate of the nodes' CA")
	token := flag.String("token-file", "", "`file` with an access token; needs -tls-ca")
	flag.Parse()

	options := []client.Option{client.WithTimeout(*timeout), client.WithLogger(slog.New(slog.DiscardHandler))}
	if *ca != "" {
		pem, err := os.ReadFile(*ca)
		must(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		options = append(options, client.WithTLS(&tls.Config{RootCAs: roots}), client.WithTokenFile(*token))
	}
	var clients []*client.Client
	for range *count {
		c, err := client.New(flag.Args(), options...)
		must(err)
		clients = append(clients, c)
	}

	var store taker
	var progress func(loadgen.Progress)
	if load.Rate > 0 {
		store = atRandom(clients, load.Warmup/2, *timeout)
		progress = func(p loadgen.Progress) { report("Second", p) }
	} else {
		connect(clients, load.Policy)
		store = oneCallerEach(clients)
	}
	result, err := loadgen.Run(context.Background(), store, load, progress)
	must(err)
	report("Result", result)
}

// connect lets one client after the other find the leaders, so that a short run doesn't measure a cold start.
func connect(clients []*client.Client, policy string) {
	const keys = 8 // enough to reach each of three shards
	for _, c := range clients {
		for i := range keys {
			_, err := c.Take(context.Background(), policy, loadgen.Key(i), 1)
			must(err)
		}
	}
}

// oneCallerEach gives each take a client that no other take is using.
func oneCallerEach(clients []*client.Client) taker {
	idle := make(chan *client.Client, len(clients))
	for _, c := range clients {
		idle <- c
	}
	return func(ctx context.Context, policy, key string) (client.Decision, error) {
		c := <-idle
		defer func() { idle <- c }()
		return c.Take(ctx, policy, key, 1)
	}
}

// atRandom gives each take a random client, and a deadline. The clients join one by one during ramp, so that their
// first handshakes don't overload the nodes.
//
// A take that fails is reported as denied, so that its wait counts, and the run has a result even if all takes fail.
func atRandom(clients []*client.Client, ramp, timeout time.Duration) taker {
	start := time.Now()
	var firstFailure sync.Once
	return func(ctx context.Context, policy, key string) (client.Decision, error) {
		i := rand.IntN(len(clients))
		joinsAfter := ramp * time.Duration(i) / time.Duration(len(clients))
		if time.Since(start) < joinsAfter {
			return client.Decision{}, nil
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		d, err := clients[i].Take(ctx, policy, key, 1)
		if err != nil {
			firstFailure.Do(func() { log.Printf("the first failure of a take: %v", err) })
		}
		return client.Decision{Allowed: d.Allowed && d.Source == "store"}, nil
	}
}

// taker is a store that takes one token at a time.
type taker func(ctx context.Context, policy, key string) (client.Decision, error)

func (t taker) Take(ctx context.Context, policy, key string, _ int64, _ ...client.TakeOption) (client.Decision, error) {
	return t(ctx, policy, key)
}

func (taker) TakeBatch(context.Context, []client.Request, ...client.BatchOption) ([]client.BatchResult, error) {
	return nil, errors.ErrUnsupported
}

func report(field string, value any) {
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{field: value}))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
