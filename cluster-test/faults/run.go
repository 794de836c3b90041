package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/process"
)

func runVerb(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("run", flag.ContinueOnError)
	seed := f.Uint64("seed", rand.Uint64()>>1, "`seed` of the first run")
	length := f.Duration("length", 2*time.Minute, "`duration` of the faults")
	out := f.String("out", "", "`directory` for the runs' files; the default is a temporary one")
	many := f.Int("runs", 1, "`number` of runs")
	parallel := f.Int("parallel", 1, "`number` of runs at the same time")
	keep := f.Bool("keep", false, "keep the files of runs without violations, too")
	loopback := f.Bool("loopback", false, "don't use network namespaces")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *out == "" {
		dir, err := os.MkdirTemp("", "rlstore-faults-")
		if err != nil {
			return err
		}
		*out = dir
		defer os.Remove(dir) // fails if it has files
	}
	if err := sweep(); err != nil {
		fmt.Fprintln(os.Stderr, "clean up after an earlier run:", err)
	}
	fmt.Printf("seeds %d to %d; repeat one with: faults run -seed N -length %v\n", *seed, *seed+uint64(*many)-1, *length)

	all := newReport(plan{})
	var (
		mu   sync.Mutex
		next atomic.Int64
		errs []error
		wg   sync.WaitGroup
	)
	for range *parallel {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(*many) && ctx.Err() == nil; i = next.Add(1) - 1 {
				p := newPlan(*seed+uint64(i), *length)
				log := io.Discard
				if *many == 1 {
					log = os.Stdout
				}
				dir := filepath.Join(*out, fmt.Sprintf("seed-%d", p.Seed))
				r, err := oneRun(ctx, p, options{dir: dir, keep: *keep, loopback: *loopback, log: log})
				mu.Lock()
				if err != nil {
					fmt.Printf("seed %d: %v\n", p.Seed, err)
					errs = append(errs, fmt.Errorf("seed %d: %w", p.Seed, err))
				} else {
					fmt.Print(&r)
					r.total(&all)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if *many > 1 {
		all.Network = "all runs"
		fmt.Print(&all)
		if err := all.save(filepath.Join(*out, "report.json")); err != nil {
			return err
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if len(all.Violations) > 0 {
		return errViolations
	}
	return nil
}

type options struct {
	dir      string // deleted after a run without violations
	keep     bool   // keep dir in any case
	loopback bool
	log      io.Writer
}

// oneRun runs a plan and checks the result.
func oneRun(ctx context.Context, p plan, o options) (_ report, err error) {
	w, err := newWorld(ctx, p, o)
	if err != nil {
		return report{}, err
	}
	err = w.work(ctx)
	if err == nil && ctx.Err() == nil {
		err = w.conclude()
	}
	keep := o.keep || err != nil || len(w.report.Violations) > 0
	err = errors.Join(err, ctx.Err(), w.end(keep))
	if !keep {
		return w.report, errors.Join(err, os.RemoveAll(o.dir))
	}
	fmt.Fprintf(o.log, "the files are in %s; to check them again, run: faults check %s\n", o.dir, o.dir)
	return w.report, err
}

// newWorld creates the directory and the network of a run.
func newWorld(ctx context.Context, p plan, o options) (*world, error) {
	if err := os.RemoveAll(o.dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return nil, err
	}
	w := &world{
		plan: p, runCtx: ctx, dir: o.dir, begun: time.Now(), damage: make(chan struct{}, 1), report: newReport(p),
	}
	b, err := json.MarshalIndent(p, "", " ")
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(w.path("plan.json"), b, 0o600); err != nil {
		return nil, err
	}
	events, err := os.Create(w.path("events.log"))
	if err != nil {
		return nil, err
	}
	if w.net, err = newNetwork(p.Nodes+1, o.loopback); err != nil {
		return nil, errors.Join(err, events.Close())
	}
	var logMu sync.Mutex
	w.events, w.log = events, func(s string) {
		logMu.Lock()
		defer logMu.Unlock()
		fmt.Fprintln(io.MultiWriter(events, o.log), s)
	}
	w.links, w.report.Network = newLinks(w.net), w.net.about()
	w.operator = &http.Client{
		Transport: &http.Transport{DialContext: w.net.dial, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 8},
	}
	w.logf("%v", p)
	return w, nil
}

// conclude checks the run and saves its report.
func (w *world) conclude() error {
	if err := judge(w.dir, &w.report); err != nil {
		return err
	}
	if w.report.Ops[string(check.Done)] == 0 {
		w.violation("no request was answered")
	}
	return w.report.save(w.path("report.json"))
}

// newNetwork uses network namespaces if possible.
func newNetwork(sites int, loopback bool) (network, error) {
	if !loopback {
		if n, err := newNamespaces(sites); err == nil {
			return n, nil
		}
	}
	return newLoopback(sites)
}

// work starts the cluster, runs the plan, and stops the cluster.
func (w *world) work(ctx context.Context) error {
	if err := w.form(ctx); err != nil {
		return fmt.Errorf("the cluster did not form: %w", err)
	}
	journal, err := os.Create(w.path("journal.0.jsonl"))
	if err != nil {
		return err
	}
	defer journal.Close()
	cl, err := newClient(w.addrs(), client.WithHTTPClient(w.operator), client.WithTimeout(20*time.Second))
	if err != nil {
		return err
	}
	defer cl.Close()
	operator := w.plan.workload(journal, 0, w.addrs()).NewCaller(1, rand.New(rand.NewPCG(w.plan.Seed, 2)), cl, w.operator)
	if err := operator.CreatePolicies(); err != nil {
		return err
	}
	if err := w.startCallers(); err != nil {
		return err
	}
	w.logf("the faults begin")
	faults, stop := context.WithCancel(ctx)
	watched, stopWatch := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { w.watch(watched) })
	n := &nemesis{world: w}
	n.run(faults)
	stop()
	n.done.Wait()
	back := w.heal(ctx)
	stopWatch()
	watcher.Wait()
	if ctx.Err() != nil {
		return nil
	}
	wait(ctx, 2*time.Second) // for some requests without faults
	w.stopCallers()
	if back {
		operator.PeekEverything(w.addrs())
	}
	w.stopNodes()
	return nil
}

func (w *world) addrs() (list []string) {
	for _, n := range w.members() {
		list = append(list, n.http())
	}
	return list
}

// heal starts all nodes, and reports whether the cluster recovered.
func (w *world) heal(ctx context.Context) bool {
	start := time.Now()
	for _, n := range w.members() {
		if err := n.start(); err != nil {
			w.violation("%v", err)
			return false
		}
	}
	if err := w.allReady(ctx); err != nil {
		w.violation("the cluster did not recover after the last fault: %v", err)
		return false
	}
	w.report.BackAfter = time.Since(start).Seconds()
	w.logf("all nodes were ready after %.1f s", w.report.BackAfter)
	return true
}

// stopCallers waits until the callers have their last answers.
func (w *world) stopCallers() {
	w.callersMu.Lock()
	defer w.callersMu.Unlock()
	for _, p := range []*process.Process{w.steady, w.killable} {
		_ = p.Signal(syscall.SIGTERM)
	}
	for _, p := range []*process.Process{w.steady, w.killable} {
		if !p.EndsWithin(readyWithin) {
			w.violation("callers did not end, because a call ignores its timeout")
			p.Kill()
		} else if err := p.Err(); err != nil {
			w.violation("callers ended with %v; see callers.log", err)
		}
	}
}

// stopNodes ends all nodes with SIGTERM. Their exit codes must be 0.
func (w *world) stopNodes() {
	var wg sync.WaitGroup
	for _, n := range w.members() {
		wg.Go(func() {
			if err := n.terminate(); err != nil {
				w.violation("%v", err)
			} else if err := n.process().Err(); err != nil {
				w.violation("node %s ended with %v after SIGTERM\n%s", n.id, err, n.log().Tail(0, 20))
			}
		})
	}
	wg.Wait()
}

// end kills all processes, and removes the mounts and the network. If keep, it copies the nodes' data
// first.
func (w *world) end(keep bool) error {
	w.callersMu.Lock()
	w.steady.Kill()
	w.killable.Kill()
	w.callersMu.Unlock()
	var err error
	for _, n := range w.members() {
		n.kill()
		if keep {
			err = errors.Join(err, n.keepData())
		}
		err = errors.Join(err, n.retire())
	}
	w.operator.CloseIdleConnections()
	return errors.Join(err, w.net.close(), w.events.Close())
}
