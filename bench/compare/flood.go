package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

const floodScript = "sdk/node/bench/flood.mjs"

// flood is a line of the table.
type flood struct {
	rate     int    // denied takes a second
	remember string // the policy's remember_denials
}

func (f flood) policy() string { return "flood-" + f.remember }

var floods = []flood{{0, "off"}, {0, "1s"}, {20_000, "off"}, {20_000, "1s"}, {60_000, "off"}, {60_000, "1s"}}

// measureFlood prints what honest takes wait, and what the nodes work, while their process also sends denied takes.
func (r *run) measureFlood(ctx context.Context, out io.Writer) error {
	if _, err := output(ctx, "npm", "run", "--prefix", "sdk/node", "build"); err != nil {
		return err
	}
	defer r.stop()
	urls, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	results, steal := figures{}, startSteal()
	for round := range r.rounds {
		for _, f := range alternate(round, floods) {
			wait, processor, err := r.sendFlood(ctx, urls, f)
			if err != nil {
				return fmt.Errorf("a flood of %d a second: %w", f.rate, err)
			}
			results.add(fmt.Sprint(f, "wait"), wait)
			results.add(fmt.Sprint(f, "processor"), processor)
		}
	}
	r.steal = steal()

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "flood, a second\tremember_denials\thonest median, ms\tnodes' processor time, ms/s")
	for _, f := range floods {
		fmt.Fprintf(table, "%d\t%s\t%.3g\t%.0f\n", f.rate, f.remember,
			results.median(fmt.Sprint(f, "wait")), results.median(fmt.Sprint(f, "processor")))
	}
	fmt.Fprintf(table, "200 honest takes a second, %s per measurement, rounds: %d\n%s\n", r.duration, r.rounds, r.machine(ctx))
	return table.Flush()
}

// sendFlood returns the median wait of an honest take in ms, and the ms of CPU time per second of load.
func (r *run) sendFlood(ctx context.Context, urls []string, f flood) (wait, processor float64, _ error) {
	file := filepath.Join(r.lab.dir, "policy.yaml")
	doc := fmt.Appendf(nil, "name: %s\nlimits: [{rate: 1, per: 1h}]\n", f.policy())
	if f.remember != "off" {
		doc = fmt.Appendf(doc, "remember_denials: %s\n", f.remember)
	}
	if err := os.WriteFile(file, doc, 0o600); err != nil {
		return 0, 0, err
	}
	if _, err := output(ctx, r.rlstore, "policy", "apply", "-f", file, "--endpoints", urls[0]); err != nil {
		return 0, 0, err
	}
	before, errBefore := r.usedProcessors()
	printed, errSend := output(ctx, "node", floodScript, strings.Join(urls, ","), f.policy(), strconv.Itoa(f.rate),
		fmt.Sprint(r.duration.Seconds()))
	after, errAfter := r.usedProcessors()
	if err := errors.Join(errBefore, errSend, errAfter); err != nil {
		return 0, 0, err
	}
	wait, err := strconv.ParseFloat(strings.TrimSpace(printed), 64)
	return wait, ms(after-before) / r.duration.Seconds(), err
}

func (r *run) usedProcessors() (sum time.Duration, _ error) {
	for _, n := range r.trios[0].nodes() {
		used, err := n.Proc.CPUTime()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}
