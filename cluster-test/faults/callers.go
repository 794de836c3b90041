package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// callersVerb runs callers until SIGTERM.
func callersVerb(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("callers", flag.ContinueOnError)
	planFile := f.String("plan", "", "`file` with the plan")
	journalFile := f.String("journal", "", "`file` for the requests and answers")
	process := f.Int("process", 0, "`number` of the process; 1 also changes policies")
	endpoints := f.String("endpoints", "", "comma-separated `addresses` of nodes")
	if err := f.Parse(args); err != nil {
		return err
	}
	p, err := readPlan(*planFile)
	if err != nil {
		return err
	}
	j, err := newJournal(*journalFile, *process)
	if err != nil {
		return err
	}
	defer j.close()
	w := &workload{plan: p, journal: j, nodes: strings.Split(*endpoints, ",")}
	return w.run(ctx)
}

// workload holds what the callers of a process share.
type workload struct {
	plan    plan
	journal *journal
	nodes   []string // host:port
	client  *send.Client
	http    *http.Client
}

// pace is the longest pause of a caller. The shortest is half of it.
const pace = 40 * time.Millisecond

// requestTimeout is how long callers wait for an answer.
const requestTimeout = 3 * time.Second

func (w *workload) run(ctx context.Context) error {
	var urls []string
	for _, n := range w.nodes {
		urls = append(urls, "http://"+n)
	}
	t := &http.Transport{MaxIdleConnsPerHost: 16}
	defer t.CloseIdleConnections()
	w.http = &http.Client{Transport: t}
	opts := []client.Option{client.WithTimeout(requestTimeout)}
	if own := ownEndpoint(); own != nil {
		t.DialContext = own.dial
		opts = append(opts, client.WithHTTPClient(w.http))
	}
	cl, err := client.New(urls, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	w.client = &send.Client{Client: cl}

	rng := rand.New(rand.NewPCG(w.plan.Seed, uint64(w.journal.process)))
	kinds := []func(*caller){
		(*caller).throughClient, (*caller).throughHTTP, (*caller).throughHTTP, (*caller).throughClient,
		(*caller).batch, (*caller).takeAtomic,
		(*caller).spendClient, (*caller).spendHTTP, (*caller).spendHTTP,
		(*caller).hold, (*caller).hold,
	}
	if w.journal.process == 1 {
		kinds = append(kinds, (*caller).throughClient, (*caller).throughHTTP, (*caller).throughClient,
			(*caller).peekStale, (*caller).editPolicies)
	}
	var wg sync.WaitGroup
	for i, step := range kinds {
		c := &caller{
			workload: w, rng: rand.New(rand.NewPCG(rng.Uint64(), uint64(i))),
			own: fmt.Sprintf("own-%d-%d", w.journal.process, i),
		}
		wg.Go(func() {
			for wait(ctx, pace/2+upTo(c.rng, pace/2)) {
				step(c) // without ctx, so that few outcomes are unknown
			}
		})
	}
	wg.Wait()
	return nil
}

// caller sends one request at a time.
type caller struct {
	*workload
	rng   *rand.Rand
	own   string // a key that nobody else uses
	holds []held // its reservations and permits
}

// viaClient sends op with the Go client. It returns nil if there is no answer.
func (c *caller) viaClient(op check.Op) *check.Answer {
	a, _ := c.journal.recordOne(op, func(op *check.Op) (*check.Answer, error) { return c.client.Send(context.Background(), op) })
	return a
}

// viaBatch sends several takes with one call of the Go client.
func (c *caller) viaBatch(newTake func() check.Op) {
	ops := make([]check.Op, 2+c.rng.IntN(5))
	for i := range ops {
		ops[i] = newTake()
	}
	c.journal.record(ops, func() { c.client.SendBatch(context.Background(), ops) })
}

// viaHTTP sends op to random nodes until one answers, at most attempts times, and waits longer each time. It
// returns nil if there is no answer.
func (c *caller) viaHTTP(op check.Op, attempts int, timeout time.Duration) *check.Answer {
	a, _ := c.journal.recordOne(op, func(op *check.Op) (*check.Answer, error) {
		return send.Retry(attempts, func(attempt int) (*check.Answer, error) {
			if attempt > 0 {
				timeout = min(2*timeout+5*time.Millisecond, 2*time.Second)
			}
			return c.anyNode(timeout).Send(op)
		})
	})
	return a
}

func (c *caller) newRequestID() string { return fmt.Sprint("r", c.journal.unique()) }

// newOp returns an operation on a random bucket.
func (c *caller) newOp(kind check.OpKind) check.Op {
	p := c.plan.Policies[c.rng.IntN(len(c.plan.Policies))]
	op := check.Op{Kind: kind, Policy: p.Name, Key: c.own}
	if c.rng.IntN(4) > 0 {
		op.Key = fmt.Sprintf("shared-%d", c.rng.IntN(c.plan.Keys))
	}
	if kind == check.Take || kind == check.Refund {
		op.Cost = 1 + c.rng.Int64N(8) // no burst is lower
	}
	if kind == check.Take && c.rng.IntN(4) == 0 {
		op.MaxWaitMS = 1 + c.rng.Int64N(3000)
	}
	return op
}

func (c *caller) anyNode(timeout time.Duration) send.HTTP {
	return send.HTTP{Client: c.http, Addr: c.nodes[c.rng.IntN(len(c.nodes))], Timeout: timeout}
}
