package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// world is the cluster of one run, with its callers and faults.
type world struct {
	plan     plan
	runCtx   context.Context // of the run; the context of the faults ends earlier
	dir      string
	begun    time.Time
	net      network
	links    *links
	operator *http.Client // for the runner; no fault affects it
	log      func(string)
	events   io.Closer // the file that log writes to

	slowMu sync.Mutex    // held while a link is slow
	damage chan struct{} // capacity 1: see lockDamage

	callersMu sync.Mutex       // guards the next three
	steady    *process.Process // callers that no fault kills
	killable  *process.Process // callers that faults kill
	processes int              // number of caller processes so far

	mu     sync.Mutex // guards what follows
	nodes  []*node    // all members, including retired ones
	serial int        // of the last member
	report report
}

// logf adds a line to the log.
func (w *world) logf(format string, args ...any) {
	w.log(fmt.Sprintf("%8.3f  ", time.Since(w.begun).Seconds()) + fmt.Sprintf(format, args...))
}

func (w *world) count(f func(*report)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.report)
}

// violation reports a violation.
func (w *world) violation(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.count(func(r *report) { r.Violations = append(r.Violations, text) })
	w.logf("VIOLATION: %s", text)
}

// members returns the nodes that are not retired.
func (w *world) members() []*node {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.retired
	})
}

// find returns the member with this id, or nil.
func (w *world) find(id string) *node {
	for _, n := range w.members() {
		if n.id == id {
			return n
		}
	}
	return nil
}

// lastSite leaves one site for a node that joins.
func (w *world) lastSite() int { return w.plan.Nodes + 1 }

// spareSite returns a site without a member, or 0.
func (w *world) spareSite() int {
	taken := map[int]bool{}
	for _, n := range w.members() {
		taken[n.site] = true
	}
	for site := 1; site <= w.lastSite(); site++ {
		if !taken[site] {
			return site
		}
	}
	return 0
}

// form starts the first nodes and waits until all are ready.
func (w *world) form(ctx context.Context) error {
	for site := 1; site <= w.plan.Nodes; site++ {
		if _, err := w.add(site, fmt.Sprintf("--bootstrap-expect=%d",
			w.plan.Nodes), fmt.Sprintf("--shards=%d", w.plan.Shards)); err != nil {
			return err
		}
	}
	return w.allReady(ctx)
}

// add starts a new node, which joins the cluster.
func (w *world) add(site int, flags ...string) (*node, error) {
	var join []string
	for s := 1; s <= w.lastSite(); s++ {
		join = append(join, w.net.host(s)+":"+raftPort)
	}
	w.mu.Lock()
	w.serial++
	id := fmt.Sprintf("n%d", w.serial)
	w.mu.Unlock()
	n, err := w.newNode(id, site, append(flags, "--join="+strings.Join(join, ","))...)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	w.nodes = append(w.nodes, n)
	w.mu.Unlock()
	return n, n.start()
}

// readyWithin is how long nodes and callers may take to start or stop without faults. It is long, so
// that no run fails because the machine is slow.
const readyWithin = 2 * time.Minute

// allReady waits until all members are ready.
func (w *world) allReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	return retry(ctx, func() error {
		for _, n := range w.members() { // a damaged one can be replaced meanwhile
			if err := n.ready(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// leader returns the id of a shard's leader, or "".
func (w *world) leader(ctx context.Context, shard uint32) string {
	for _, n := range w.members() {
		if !n.running() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		s, err := n.status(ctx)
		cancel()
		if err == nil && int(shard) < len(s.Shards) && s.Shards[shard].Leader != nil {
			return *s.Shards[shard].Leader
		}
	}
	return ""
}

// startCallers starts both processes of callers.
func (w *world) startCallers() (err error) {
	w.callersMu.Lock()
	defer w.callersMu.Unlock()
	if w.steady, err = w.newCallers(); err != nil {
		return err
	}
	return w.startKillable()
}

// startKillable starts the callers that faults kill. The caller holds callersMu.
func (w *world) startKillable() (err error) {
	w.killable, err = w.newCallers()
	return err
}

func (w *world) newCallers() (*process.Process, error) {
	w.processes++
	var endpoints []string
	for site := 1; site <= w.lastSite(); site++ {
		endpoints = append(endpoints, w.net.host(site)+":"+httpPort)
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := w.net.command(callers, exe, "callers",
		"-plan", w.path("plan.json"), "-journal", w.path(fmt.Sprintf("journal.%d.jsonl", w.processes)),
		"-process", fmt.Sprint(w.processes), "-endpoints", strings.Join(endpoints, ","))
	cmd.Env = append(os.Environ(), cmd.Env...)
	return process.Start(cmd, w.path("callers.log"))
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// watch handles nodes that end without a fault. Damaged ones have just noticed the damage, and are
// replaced. Anything else is a violation.
func (w *world) watch(ctx context.Context) {
	for wait(ctx, 2*pollEvery) {
		for _, n := range w.members() {
			n.mu.Lock()
			gone := n.proc != nil && !n.proc.Running() && !n.expected && !n.retired
			damaged := n.damaged
			n.mu.Unlock()
			if !gone || !n.tryHold() {
				continue
			}
			err := w.handleExit(ctx, n, damaged)
			n.release()
			if err != nil {
				w.violation("%v", err)
			}
		}
	}
}

func (w *world) handleExit(ctx context.Context, n *node, damaged string) error {
	if n.running() {
		return nil
	}
	if damaged == "" {
		w.violation("node %s ended without a fault: %v\n%s", n.id, n.process().Err(), n.log().Tail(0, 40))
		return n.start()
	}
	w.logf("node %s ended because it is damaged", n.id)
	if err := checkDamageReport(n.log().Tail(0, 60), damaged); err != nil {
		w.violation("%v", err)
	}
	if err := w.replace(ctx, n); err != nil {
		return err
	}
	<-w.damage // strikeBitFlip has locked it
	return nil
}
