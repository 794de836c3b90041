package monitorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/loadgen"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// benchPolicy is the policy that bench creates. It allows everything. Each take keeps its bucket in memory
// for another minute.
var benchPolicy = api.Policy{
	Name:   "bench",
	Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Minute), Burst: 2_000_000_000}},
}

type benchOptions struct {
	loadgen.Config
	cli.Confirmation
	hdr      string
	progress bool
}

// NewBench returns the bench command.
func NewBench(a *cli.App) *cobra.Command {
	var o benchOptions
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster's throughput and latency",
		Long: `Send takes to a running cluster with the Go client and measure throughput and latency. The
takes are real: they use up the policy's tokens. If the policy records usage, they also appear in
its bills, so the command asks for confirmation.

By default, each caller sends its next take as soon as the last one is decided. This measures
peak throughput. With --rate, takes are sent on a fixed schedule, and latency is measured
from the scheduled time, so a stalled cluster affects every take that was due.

Ctrl-C stops early and prints the results so far. The exit code is 0 if any take was decided,
even if all were denied.`,
		Example: `  rlstore bench --duration 30s
  rlstore bench --policy api --rate 10000 --distribution zipf`,
		SuggestFor: []string{"benchmark", "load", "perf"},
		Args:       cli.ArgsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Check(); err != nil {
				return cli.Usagef("--%w", err)
			}
			if !cmd.Flags().Changed("progress") {
				o.progress = cli.IsTerminal(a.Stderr)
			}
			return runBench(cmd.Context(), a, &o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Policy, "policy", "",
		"`name` of an existing policy (default: bench, which allows everything and is created if needed)")
	flags.IntVar(&o.Keys, "keys", 100_000, "`number` of distinct keys, 20 bytes each")
	flags.StringVar(&o.Distribution, "distribution", loadgen.Uniform,
		"`distribution` of takes across keys: uniform, zipf (exponent 0.99) or one")
	flags.IntVar(&o.Concurrency, "concurrency", 64, "`number` of concurrent callers")
	flags.IntVar(&o.Batch, "batch", 1, "`number` of takes in each call")
	flags.Int64Var(&o.Cost, "cost", 1, "`number` of tokens for each take")
	flags.Int64Var(&o.Rate, "rate", 0, "`number` of takes per second across all callers (default: as many as possible)")
	flags.DurationVar(&o.Duration, "duration", 5*time.Second, "`duration` of the measurement")
	flags.DurationVar(&o.Warmup, "warmup", time.Second, "`duration` of the warm-up")
	flags.Uint64Var(&o.Seed, "seed", 1, "`number` to seed key selection")
	flags.StringVar(&o.hdr, "hdr", "", "write latency percentiles to this `file`, in HdrHistogram's text format")
	flags.BoolVar(&o.progress, "progress", false, "print a line every second (default on a terminal)")
	o.Register(cmd)
	return cmd
}

func runBench(ctx context.Context, a *cli.App, o *benchOptions) error {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	var hdr *os.File
	if o.hdr != "" { // create it first, so that a bad path doesn't waste a run
		var err error
		if hdr, err = os.Create(o.hdr); err != nil {
			return cli.Usagef("--hdr: %w", err)
		}
		defer hdr.Close()
	}
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	if o.Policy, err = o.findPolicy(ctx, a, c); err != nil {
		return err
	}
	var progress func(loadgen.Progress)
	if o.progress {
		progress = func(p loadgen.Progress) { writeProgress(a.Stderr, p) }
	}
	r, err := loadgen.Run(ctx, c, o.Config, progress)
	if err != nil {
		return err
	}
	if r.Unsent > 0 {
		fmt.Fprintf(a.Stderr, "%d scheduled takes were never sent, because the cluster or this machine was too slow. "+
			"The latencies don't include them.\n", r.Unsent)
	}
	if hdr != nil {
		err = errors.Join(r.WriteHDR(hdr), hdr.Close())
	}
	return errors.Join(err, a.Print(r, func(w io.Writer) { writeBench(w, r) }))
}

// findPolicy returns the policy to use. It creates the default one if needed.
func (o *benchOptions) findPolicy(ctx context.Context, a *cli.App, c *client.Client) (string, error) {
	name := o.Policy
	if name != "" {
		p, err := c.Policy(ctx, name)
		if errors.Is(err, client.ErrUnauthorized) { // a token with the take role can use the policy, but not read it
			return name, nil
		}
		if err == nil && slices.ContainsFunc(p.Limits, func(l api.Limit) bool { return l.Keep > 0 || l.Credits }) {
			err = a.Confirm(&o.Confirmation,
				fmt.Sprintf("Policy %s records usage, so the benchmark's keys will appear in its bills.", name))
		}
		return name, err
	}
	name = benchPolicy.Name
	created, err := cli.EnsurePolicy(ctx, c, benchPolicy)
	if created {
		fmt.Fprintf(a.Stderr, "created policy %s, which allows everything; "+
			"to delete it, run 'rlstore policy delete %s'\n", name, name)
	}
	return name, err
}

func writeProgress(w io.Writer, p loadgen.Progress) {
	p99 := "-"
	if p.P99 > 0 {
		p99 = p.P99.String()
	}
	fmt.Fprintf(w, "%4.0fs  %9.0f takes/s  p99 %-10s %d denied, %d errors\n",
		p.Elapsed.Seconds(), p.TakesPerSecond, p99, p.Denied, p.Errors)
}

func writeBench(w io.Writer, r *loadgen.Result) {
	how := "as fast as possible"
	if r.Rate > 0 {
		how = fmt.Sprintf("%d takes per second", r.Rate)
	}
	cli.WriteRow(w, "takes/s", fmt.Sprintf("%.0f", r.TakesPerSecond))
	cli.WriteRow(w, "takes", fmt.Sprintf("%d in %.3g s: %d allowed, %d denied",
		r.Takes, r.DurationS, r.Allowed, r.Denied))
	cli.WriteRow(w, "errors", fmt.Sprintf("%d not applied, %d unknown", r.NotApplied, r.Unknown))
	if r.LastError != nil {
		cli.WriteRow(w, "", "last error: "+cli.ErrorText(r.LastError))
	}
	l := r.Latency
	cli.WriteRow(w, "latency", fmt.Sprintf("p50 %g ms, p90 %g ms, p99 %g ms, p99.9 %g ms, max %g ms",
		l.P50, l.P90, l.P99, l.P999, l.Max))
	cli.WriteRow(w, "load", fmt.Sprintf("policy %s, cost %d, %s over %s (seed %d), %s, %d per call, %s",
		r.Policy, r.Cost, r.Distribution, describe.Count(r.Keys, "key", "keys"), r.Seed,
		describe.Count(r.Concurrency, "caller", "callers"), r.Batch, how))
}
