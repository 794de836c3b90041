// Command features prints the CPU time of each feature through each interface, at a usual size and at ten times that.
// A question about one key should not grow, and a job on all keys should grow tenfold. Calls also get their ratio to a
// plain take through the same interface. It then compares the CPU time of the Node.js middleware with
// rate-limiter-flexible.
//
//	make features
//	make features FEATURES="-size 100000 -only dashboard"
//	make features FEATURES="-only middleware"
//
// It reads CPU times from /proc, so it needs Linux. The SDKs need node and Python, and the comparison needs Redis.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"
)

type options struct {
	bin, python string
	size        int
	only        *regexp.Regexp
	length      time.Duration
}

// A job is one feature through one interface.
type job struct {
	feature, via string
	run          func(context.Context, *world) (operations int, _ error)
}

// cost is the CPU time of an operation.
type cost struct{ node, rest time.Duration }

// over formats the ratio of two costs.
func (c cost) over(other cost) string {
	return fmt.Sprintf("%.1f", float64(c.node+c.rest)/float64(other.node+other.rest))
}

func main() {
	log.SetFlags(0)
	o := options{only: new(regexp.Regexp)}
	flag.StringVar(&o.bin, "bin", "bin/rlstore", "the rlstore `program`")
	flag.StringVar(&o.python, "python", "python3", "the Python `program`")
	flag.IntVar(&o.size, "size", 10_000, "the usual `number` of customers; there is also a policy for every 100")
	flag.DurationVar(&o.length, "length", time.Second, "the minimum `duration` of a measurement")
	flag.TextVar(o.only, "only", regexp.MustCompile(""), "run only the rows whose feature or interface matches this `regexp`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func (o options) selects(feature, via string) bool {
	return o.only.MatchString(feature) || o.only.MatchString(via)
}

func run(ctx context.Context, o options, out io.Writer) error {
	jobs := append(callJobs(), operatorJobs()...)
	needsTake := map[string]bool{} // by interface
	for _, j := range jobs {
		needsTake[j.via] = needsTake[j.via] || o.selects(j.feature, j.via)
	}
	jobs = slices.DeleteFunc(jobs, func(j job) bool {
		isBaseline := j.feature == plainTake && needsTake[j.via]
		return !isBaseline && !o.selects(j.feature, j.via)
	})
	if len(jobs) > 0 {
		if err := runJobs(ctx, o, jobs, out); err != nil {
			return err
		}
	}
	if !o.selects("middleware", nodeJS) {
		return nil
	}
	return compareMiddleware(ctx, o, out)
}

// compareMiddleware runs a script that starts its own node and Redis.
func compareMiddleware(ctx context.Context, o options, out io.Writer) error {
	cmd := exec.CommandContext(ctx, "node", "sdk/node/bench/middleware.mjs")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it stops them
	cmd.Env = append(os.Environ(), "RLSTORE_BIN="+o.bin)
	cmd.Stdout = out
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("middleware through %s: %w", nodeJS, err)
	}
	return nil
}

func runJobs(ctx context.Context, o options, jobs []job, out io.Writer) error {
	usual, err := newWorld(ctx, o, o.size)
	defer usual.close()
	if err != nil {
		return err
	}
	large, err := newWorld(ctx, o, 10*o.size)
	defer large.close()
	if err != nil {
		return err
	}
	const row = "%-28s %-16s %10v %10v %10v %10v %7v %8v\n"
	fmt.Fprintf(out, "Microseconds of CPU time per operation, with %d and %d customers\n", usual.size, large.size)
	fmt.Fprintf(out, row, "feature", "interface", "node", "rest", "node ×10", "rest ×10", "growth", "× take")
	takes := map[string]cost{} // by interface
	for _, j := range jobs {
		a, errUsual := measure(ctx, usual, j)
		b, errLarge := measure(ctx, large, j)
		if err := cmp.Or(errUsual, errLarge); err != nil {
			return fmt.Errorf("%s through %s: %w", j.feature, j.via, err)
		}
		if j.feature == plainTake {
			takes[j.via] = a
		}
		toTake := ""
		if take, ok := takes[j.via]; ok {
			toTake = a.over(take)
		}
		fmt.Fprintf(out, row, j.feature, j.via, a.node.Microseconds(), a.rest.Microseconds(), b.node.Microseconds(),
			b.rest.Microseconds(), b.over(a), toTake)
	}
	return nil
}

// measure repeats a job for some time, after one run that warms it up.
func measure(ctx context.Context, w *world, j job) (cost, error) {
	if _, err := j.run(ctx, w); err != nil {
		return cost{}, err
	}
	before, errBefore := w.cpuTime()
	var operations time.Duration
	for start := time.Now(); operations == 0 || time.Since(start) < w.length; {
		n, err := j.run(ctx, w)
		if err != nil {
			return cost{}, err
		}
		operations += time.Duration(n)
	}
	after, errAfter := w.cpuTime()
	return cost{(after.node - before.node) / operations, (after.rest - before.rest) / operations}, cmp.Or(errBefore, errAfter)
}
