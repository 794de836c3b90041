package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

// contender is a column of the table of failures.
type contender struct {
	name
	title   string
	find    func(*run, context.Context) (program string, _ error)
	newTrio func(program, root string) trio

	program string // from find
}

var contenders = []contender{
	{name: "rlstore", title: "rlstore", find: (*run).findTree, newTrio: newRlstoreTrio},
	{name: "release", title: "the last release", find: (*run).findRelease, newTrio: newRlstoreTrio},
	{name: "etcd", title: "etcd", find: findEtcd, newTrio: newEtcdTrio},
	{name: "redis", title: "Redis with Sentinel", find: findRedis, newTrio: newRedisTrio(false)},
	{name: "redis-durable", title: "Redis with fsync and WAIT", find: findRedis, newTrio: newRedisTrio(true)},
}

func (r *run) findTree(context.Context) (string, error) { return exec.LookPath(r.rlstore) }
func findEtcd(*run, context.Context) (string, error)    { return exec.LookPath("etcd") }
func findRedis(*run, context.Context) (string, error)   { return exec.LookPath(redisServer()) }

// measureFailures prints what each fault costs the callers of each store. If a cell can't be measured, the others
// still are, and the error comes after the table.
func (r *run) measureFailures(ctx context.Context, out io.Writer) error {
	t, err := r.planFailures(ctx)
	if err != nil {
		return err
	}
	var broken []error
	steal := startSteal()
	for round := range r.rounds {
		for _, f := range t.rows {
			for _, c := range alternate(round, t.columns) {
				log.Printf("round %d of %d: %s, %s", round+1, r.rounds, f, c)
				o, err := r.measureFault(ctx, round, f, c)
				for retries := 2; retries > 0 && errors.Is(err, errLeaderMoved); retries-- {
					log.Printf("  %v; trying again", err)
					o, err = r.measureFault(ctx, round, f, c)
				}
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err != nil {
					log.Printf("  %v", err)
					broken = append(broken, fmt.Errorf("round %d, %s, %s: %w", round+1, f, c, err))
				}
				t.add(f, c, o, err)
			}
		}
	}
	r.steal = steal()
	t.notes = append(t.notes, r.machine(ctx))
	return errors.Join(t.print(out), errors.Join(broken...))
}

// alternate reverses the order in every other round, so that a machine whose speed drifts favors nobody.
func alternate[T any](round int, items []T) []T {
	items = slices.Clone(items)
	if round%2 == 1 {
		slices.Reverse(items)
	}
	return items
}

// planFailures returns an empty table with the rows and columns that the flags select, and that can run here.
func (r *run) planFailures(ctx context.Context) (*failureTable, error) {
	rows, errRows := choose("-faults", r.faults, faults)
	columns, errColumns := choose("-stores", r.stores, contenders)
	if err := errors.Join(errRows, errColumns); err != nil {
		return nil, err
	}
	t := &failureTable{keys: r.storedKeys, cells: map[[2]name]*cell{}}
	skip := func(what fmt.Stringer, reason error) { t.notes = append(t.notes, skipped(what, reason)) }
	for _, f := range rows {
		if f.loopDisks {
			if err := checkLoopDisks(filepath.Join(r.lab.dir, f.String())); err != nil {
				skip(f, err)
				continue
			}
		}
		if f.network {
			if err := checkNetwork(); err != nil {
				skip(f, err)
				continue
			}
		}
		t.rows = append(t.rows, f)
	}
	for _, c := range columns {
		var err error
		if c.program, err = c.find(r, ctx); err != nil {
			skip(c, err)
			continue
		}
		t.columns = append(t.columns, c)
		t.notes = append(t.notes, fmt.Sprintf("%s: %s", c, version(ctx, c.program, "--version")))
	}
	return t, nil
}

// measureFault causes a fault in a new cluster. The outcome is nil if the store can't have that fault.
func (r *run) measureFault(ctx context.Context, round int, f fault, c contender) (_ *outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	dir, err := r.newDir(c.String())
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s := &scene{trio: c.newTrio(c.program, dir), keys: r.storedKeys}
	defer func() {
		for _, d := range s.disks { // first, because a process that waits for a frozen disk can't be killed
			err = errors.Join(err, d.close())
		}
		s.close()
		if s.net != "" {
			err = errors.Join(err, s.net.close())
		}
	}()
	if f.applies != nil && !f.applies(s.trio) {
		return nil, nil
	}
	if err := s.setUp(ctx, round, f); err != nil {
		return nil, err
	}

	const before = 500 * time.Millisecond
	take := func(ctx context.Context, key string) error { return s.take(ctx, int(s.caller.Load()), key) }
	var began time.Time
	calls, err := probe(ctx, s.wanted, take, func() error {
		// Otherwise each round would hit the stores' timers at the same point.
		if err := backoff.Sleep(ctx, before+rand.N(before)); err != nil {
			return err
		}
		began = time.Now()
		if err := f.cause(s, ctx); err != nil {
			return err
		}
		log.Printf("  it lasted %.2f s", time.Since(began).Seconds())
		return backoff.Sleep(ctx, r.after)
	})
	if err != nil {
		return nil, err
	}
	if err := s.readCounts(ctx, calls); err != nil {
		return nil, err
	}
	o := tally(calls)
	o.slow = slowShare(calls, began)
	logCalls(calls, o)
	return &o, nil
}

// setUp starts the store, and does all that must precede the calls.
func (s *scene) setUp(ctx context.Context, round int, f fault) (err error) {
	if f.network {
		if s.net, err = newNetwork(); err != nil {
			return err
		}
		s.net.adopt(s.nodes())
	}
	if f.loopDisks { // for all nodes, because any of them may become the leader
		for _, n := range s.nodes() {
			d, err := mountLoopDisk(n.Dir)
			if err != nil {
				return err
			}
			s.disks = append(s.disks, d)
		}
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	if err := s.cast(ctx, round); err != nil {
		return err
	}
	if f.prepare != nil {
		if err := f.prepare(s, ctx); err != nil {
			return err
		}
	}
	for i := range 30 { // opens the connections
		if err := s.take(ctx, i%3, fmt.Sprint("warm-up:", i)); err != nil {
			return err
		}
	}
	return nil
}

// readCounts asks the store how often it has charged each call.
func (s *scene) readCounts(ctx context.Context, calls []*call) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(callers)
	for _, c := range calls {
		g.Go(func() (err error) {
			c.stored, err = s.count(ctx, int(s.caller.Load()), c.key)
			return err
		})
	}
	return g.Wait()
}

// logCalls logs an outcome, and what helps to explain it.
func logCalls(calls []*call, o outcome) {
	at := func(c *call) float64 { return c.due.Sub(calls[0].due).Seconds() }
	slowest := slices.MaxFunc(calls, func(a, b *call) int { return cmp.Compare(a.done.Sub(a.due), b.done.Sub(b.due)) })
	log.Printf("  %v; the slowest of %d calls was due at %.2f s", &cell{rounds: []outcome{o}}, len(calls), at(slowest))
	if i := slices.IndexFunc(calls, func(c *call) bool { return c.err != nil }); i >= 0 {
		log.Printf("  the first that failed was due at %.2f s: %v", at(calls[i]), calls[i].err)
	}
}

// skipped logs why something can't be measured, and returns that as a note for the table.
func skipped(what fmt.Stringer, reason error) string {
	note := fmt.Sprintf("skipped %s: %v", what, reason)
	log.Print(note)
	return note
}
