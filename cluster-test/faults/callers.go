package main

import (
	"context"
	"flag"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cluster-test/workload"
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
	journal, err := os.Create(*journalFile)
	if err != nil {
		return err
	}
	defer journal.Close()
	return runCallers(ctx, p.workload(journal, *process, strings.Split(*endpoints, ",")), p.Seed, *process)
}

// workload returns the workload of one process. The runner is process 0.
func (p plan) workload(journal io.Writer, process int, nodes []string) *workload.Workload {
	return &workload.Workload{
		Policies: workload.NewPolicies(rand.New(rand.NewPCG(p.Seed, 1))),
		Journal:  workload.NewJournal(journal, process, sinceBoot),
		Nodes:    func() []string { return nodes },
		Pace:     30 * time.Millisecond,
	}
}

const callersPerProcess = 16

// runCallers runs callers that share one Go client.
func runCallers(ctx context.Context, load *workload.Workload, seed uint64, process int) error {
	t := &http.Transport{MaxIdleConnsPerHost: 16}
	defer t.CloseIdleConnections()
	hc := &http.Client{Transport: t}
	opts := []client.Option{client.WithTimeout(3 * time.Second)}
	if own := ownEndpoint(); own != nil {
		t.DialContext = own.dial
		opts = append(opts, client.WithHTTPClient(hc))
	}
	cl, err := newClient(load.Nodes(), opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var wg sync.WaitGroup
	for i := range callersPerProcess {
		id := process*callersPerProcess + i
		c := load.NewCaller(id, rand.New(rand.NewPCG(seed, uint64(id))), cl, hc)
		switch {
		case process == 1 && i == 0:
			wg.Go(func() { c.RunEditor(ctx, time.Second) })
		case i < 4:
			wg.Go(func() { c.RunOffLog(ctx) })
		default:
			wg.Go(func() { c.Run(ctx) })
		}
	}
	wg.Wait()
	return nil
}

func newClient(addrs []string, opts ...client.Option) (*send.Client, error) {
	var urls []string
	for _, addr := range addrs {
		urls = append(urls, "http://"+addr)
	}
	cl, err := client.New(urls, opts...)
	return &send.Client{Client: cl}, err
}

// sinceBoot returns the monotonic time, which is the same for all processes.
func sinceBoot() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return t.Nano()
}
