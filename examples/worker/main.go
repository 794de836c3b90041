// Command worker fetches the URLs that it reads from standard input. The target server allows 5 calls
// per second. All workers share this limit, even if they run on different machines.
//
// Start rlstore and create the policy:
//
//	go run ./cmd/rlstore dev
//	go run ./cmd/rlstore policy apply -f examples/worker/policy.yaml
//
// Run this in two terminals at the same time. For simplicity, it fetches from an rlstore node:
//
//	yes http://127.0.0.1:8101/livez | head -n 50 | go run ./examples/worker
package main

import (
	"bufio"
	"context"
	"flag"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlrate"
)

func main() {
	endpoints := flag.String("endpoints", "http://127.0.0.1:8101,http://127.0.0.1:8102,http://127.0.0.1:8103",
		"URLs of the rlstore nodes")
	flag.Parse()
	// No user is waiting for a worker, so it can retry for a minute if nodes are down.
	c, err := client.New(strings.Split(*endpoints, ","), client.WithTimeout(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close() // with a leased policy, it returns the tokens that this worker has not spent
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	go func() { // so that a signal also stops a worker that is waiting for input
		defer stop()
		if err := work(ctx, rlrate.New(c, "third-party", "all-workers"), os.Stdin); err != nil {
			log.Print(err)
		}
	}()
	<-ctx.Done()
}

// work fetches one URL per line, as fast as the limit allows.
func work(ctx context.Context, limit *rlrate.Limiter, urls io.Reader) error {
	lines := bufio.NewScanner(urls)
	for lines.Scan() {
		if err := limit.Wait(ctx); err != nil {
			return err
		}
		if err := fetch(ctx, lines.Text()); err != nil {
			log.Print(err)
		}
	}
	return lines.Err()
}

func fetch(ctx context.Context, url string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	log.Print(resp.Status, " ", url)
	return nil
}
