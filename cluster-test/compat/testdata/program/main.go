// This program stands for those that users have built with the Go client. The tests build it with the last release,
// so it can only use what that offers.
//
//	program features URL...   uses each kind of request, and fails if an answer is wrong
//	program bills URL...      charges the policies billed-strict, billed-leased and billed-soft
//	program load URL...       charges keys until SIGTERM, then prints their charges as JSON
//	program batch PROXY URL   charges the same keys of "batch" once, through a proxy, and prints each outcome
//	program credits URL...    is like features, for plans and credits
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// timeout is long, so that nothing fails because the machine is slow.
const timeout = time.Minute

var ctx = context.Background()

// commands gets more entries from the files that only later releases can compile.
var commands = map[string]func(*client.Client){"load": load, "bills": bills}

func main() {
	log.SetFlags(0)
	if os.Args[1] == "batch" {
		batchThrough(must(url.Parse(os.Args[2])), os.Args[3:])
		return
	}
	connect := func() *client.Client { return must(client.New(os.Args[2:], client.WithTimeout(timeout))) }
	c := connect()
	defer c.Close()
	if os.Args[1] != "features" {
		commands[os.Args[1]](c)
		return
	}
	// No token comes back while the program runs.
	limits := []api.Limit{{Rate: 1, Per: api.Duration(8760 * time.Hour), Burst: 100}}
	for _, mode := range []string{"strict", "leased", "soft"} {
		p := api.Policy{Name: mode, Mode: mode, Limits: limits}
		if mode == "leased" {
			p.LeaseTTL = api.Duration(time.Hour)
		}
		must(c.PutPolicy(ctx, p))
	}
	must(c.PutPolicyYAML(ctx, "jobs", []byte("limits: [{algorithm: concurrency, max: 1}]")))
	strict(c)
	batches(c)
	reservations(c)
	permits(c)
	leased(c)
	soft(c, connect())
}

func strict(c *client.Client) {
	d := must(c.Take(ctx, "strict", "k", 60, client.RequestID("first")))
	want("a take", fmt.Sprint(d.Allowed, d.Limit, d.Remaining, " ", d.Source), "true 100 40 store")
	want("its repetition is a duplicate", must(c.Take(ctx, "strict", "k", 60, client.RequestID("first"))).Duplicate, true)
	denied := must(c.Take(ctx, "strict", "k", 41))
	want("a take over the limit is denied, with a wait", !denied.Allowed && denied.RetryAfter > 0, true)
	want("the tokens after a refund", must(c.RefundN(ctx, "strict", "k", 10)).Remaining, 50)
	check(c.Reset(ctx, "strict", "k"))
	want("the tokens after a reset", remaining(c, "strict", "k"), 100)
	_, err := c.Take(ctx, "missing", "k", 1)
	want("an unknown policy is ErrUnknownPolicy", errors.Is(err, client.ErrUnknownPolicy), true)
}

func batches(c *client.Client) {
	batch := []client.Request{{Policy: "strict", Key: "{b}1", Cost: 10}, {Policy: "strict", Key: "{b}2", Cost: 60}}
	allowed := func(opts ...client.BatchOption) string {
		r := must(c.TakeBatch(ctx, batch, opts...))
		check(errors.Join(r[0].Err, r[1].Err))
		return fmt.Sprint(r[0].Allowed, r[1].Allowed)
	}
	want("an atomic batch that fits", allowed(client.Atomic()), "true true")
	want("an atomic batch that doesn't fit", allowed(client.Atomic()), "false false")
	want("a plain batch", allowed(), "true false")
	want("the tokens after the batches", remaining(c, "strict", "{b}1"), 80)
}

func reservations(c *client.Client) {
	r := must(c.Reserve(ctx, "strict", "r", 30, client.TTL(time.Hour)))
	check(r.Renew(ctx, time.Hour))
	want("the refund of a commit", must(must(c.Reservation(r.ID)).Commit(ctx, 20)).Refunded, 10)
	r = must(c.Reserve(ctx, "strict", "r", 30, client.TTL(time.Hour)))
	want("the refund of a cancellation", must(r.Cancel(ctx)).Refunded, 30)
	want("the tokens after the reservations", remaining(c, "strict", "r"), 80)
}

func permits(c *client.Client) {
	acquire := func() *client.Permit { return must(c.Acquire(ctx, "jobs", "k", client.TTL(time.Hour))) }
	p := acquire()
	want("the first permit is allowed", p.Allowed, true)
	want("the second permit is allowed", acquire().Allowed, false)
	check(p.Renew(ctx, time.Hour))
	check(p.Release(ctx))
	want("a permit after the release is allowed", acquire().Allowed, true)
}

func leased(c *client.Client) {
	allowed, fromLease := 0, false
	eventually("a leased key allows its whole burst", func() bool { // it may deny early
		if d := must(c.Take(ctx, "leased", "k", 1)); d.Allowed {
			allowed++
			fromLease = fromLease || d.Source == api.SourceLease
		}
		return allowed == 100
	})
	want("a lease has decided", fromLease, true)
	want("a leased take over the limit is allowed", must(c.Take(ctx, "leased", "k", 1)).Allowed, false)
}

func soft(c, observer *client.Client) {
	fromMemory := false
	for range 50 {
		d := must(c.Take(ctx, "soft", "k", 1))
		want("a soft take is allowed", d.Allowed, true)
		fromMemory = fromMemory || d.Source == api.SourceSoft
	}
	want("a soft bucket has decided", fromMemory, true)
	eventually("the store has the soft takes", func() bool { return remaining(observer, "soft", "k") == 50 })
}

// bills uses policies with a limit of 1,000. Closing the client reports what it has decided from memory.
func bills(c *client.Client) {
	const strict = "billed-strict"
	must(c.Take(ctx, strict, "refunded", 100))
	check(c.Refund(ctx, must(c.Take(ctx, strict, "refunded", 500))))
	want("the tokens after two refunds", must(c.RefundN(ctx, strict, "refunded", 30)).Remaining, 930)
	must(c.Take(ctx, strict, "overdrawn", 900))
	want("an overdraw is allowed", must(c.Take(ctx, strict, "overdrawn", 400, client.Overdraw())).Allowed, false)
	must(must(c.Reserve(ctx, strict, "reserved", 50, client.TTL(time.Hour))).Commit(ctx, 20))
	for policy, source := range map[string]string{"billed-leased": api.SourceLease, "billed-soft": api.SourceSoft} {
		fromMemory := false
		for served := 0; served < 300; { // a lease may deny early
			if d := must(c.Take(ctx, policy, "busy", 1)); d.Allowed {
				served++
				fromMemory = fromMemory || d.Source == source
			}
		}
		want(policy+" has decided from memory", fromMemory, true)
	}
}

// load charges the keys k0 to k7 of the policy "load". Any error or denial ends the program.
func load(c *client.Client) {
	running, _ := signal.NotifyContext(ctx, syscall.SIGTERM)
	charged := make([]int64, 8)
	var wg sync.WaitGroup
	for i := range charged {
		wg.Go(func() {
			key := fmt.Sprint("k", i)
			for pace := time.Tick(20 * time.Millisecond); running.Err() == nil; <-pace { // or it takes a whole processor
				want("a take is allowed", must(c.Take(ctx, "load", key, 1)).Allowed, true)
				r := must(c.Reserve(ctx, "load", key, 5, client.TTL(time.Hour)))
				want("a reservation is allowed", r.Allowed, true)
				charged[i] += 1 + must(r.Commit(ctx, 2)).Committed
			}
		})
	}
	wg.Wait()
	check(json.NewEncoder(os.Stdout).Encode(charged))
}

func batchThrough(proxy *url.URL, urls []string) {
	viaProxy := &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}
	c := must(client.New(urls, client.WithTimeout(timeout), client.WithHTTPClient(viaProxy)))
	defer c.Close()
	batch := make([]client.Request, 8)
	for i := range batch {
		batch[i] = client.Request{Policy: "batch", Key: fmt.Sprint("k", i)}
	}
	results, err := c.TakeBatch(ctx, batch)
	for i := range batch {
		r := client.BatchResult{Err: err}
		if err == nil {
			r = results[i]
		}
		fmt.Printf("allowed=%t unknown=%t %v\n", r.Allowed, errors.Is(r.Err, client.ErrOutcomeUnknown), r.Err)
	}
}

func remaining(c *client.Client, policy, key string) int64 {
	return must(c.Peek(ctx, policy, key)).Remaining
}

func eventually(what string, done func() bool) {
	for end := time.Now().Add(timeout); !done(); time.Sleep(time.Millisecond) {
		want(what, time.Now().Before(end), true)
	}
}

func want[T comparable](what string, got, want T) {
	if got != want {
		log.Panicf("%s: got %v, want %v", what, got, want)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
