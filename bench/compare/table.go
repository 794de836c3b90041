package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// figures holds what was measured: one value per round, by name.
type figures map[string][]float64

func (f figures) add(name string, v float64) { f[name] = append(f[name], v) }

// last returns the figure of the current round.
func (f figures) last(name string) float64 { return f[name][len(f[name])-1] }

// median returns the median of all rounds.
func (f figures) median(name string) float64 { return median(f[name]) }

// ratios divides two figures round by round, and returns the median and the range.
func (f figures) ratios(dividend, divisor string) string {
	var all []float64
	for round, v := range f[dividend] {
		all = append(all, v/f[divisor][round])
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(all), slices.Min(all), slices.Max(all))
}

// median returns 0 if there are no values.
func median(values []float64) float64 {
	all := slices.Sorted(slices.Values(values))
	if len(all) == 0 {
		return 0
	}
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// comparisons are the rows of the first table: a figure of rlstore, and one of something
// else that does the same.
var comparisons = []struct{ what, ours, other, theirs string }{
	{"takes/s, 64 callers, batches of 1,000", "rlstore batches", "Redis, pipelines of 1,000", "redis pipelined"},
	{"takes/s, 64 callers, batches of 1,000", "rlstore batches", "INCREX, pipelines of 1,000", "increx pipelined"},
	{"takes/s, 64 callers, batches of 1,000", "rlstore batches",
		"Redis with replicas and fsync", "redis-durable pipelined"},
	{"takes/s, 64 callers, batches of 1,000", "rlstore batches",
		"INCREX with replicas and fsync", "increx-durable pipelined"},
	{"takes/s, 4,000 callers", "rlstore many", "Redis, pipelines of 1,000", "redis pipelined"},
	{"takes/s, 64 callers", "rlstore 64", "Redis with replicas and fsync", "redis-durable 64"},
	{"takes/s, 64 callers", "rlstore 64", "the same in ready-made pipelines", "redis-durable ready"},
	{"takes/s, 64 callers", "rlstore 64", "INCREX with replicas and fsync", "increx-durable 64"},
	{"takes/s, 64 callers", "rlstore 64", "the same in ready-made pipelines", "increx-durable ready"},
	{"takes/s, 64 callers", "rlstore 64", "Redis, 64 callers", "redis 64"},
	{"takes/s, 64 callers", "rlstore 64", "INCREX, 64 callers", "increx 64"},
	{"takes/s, one caller", "rlstore 1", "Redis with replicas and fsync", "redis-durable 1"},
	{"takes/s, one caller", "rlstore 1", "INCREX with replicas and fsync", "increx-durable 1"},
	{"takes/s over the Redis port, 64 callers", "rlstore resp",
		"Redis with replicas and fsync", "redis-durable 64"},
	{"takes/s, one hot key, batches of 1,000", "rlstore hot", "Redis, pipelines of 1,000", "redis pipelined"},
	{"takes/s over HTTP and JSON, 64 connections", "rlstore json",
		"an HTTP handler that only parses the request", "bare"},
	{"takes/s through an edge, over HTTP and JSON, 100 busy leased keys", "edge json",
		"an HTTP handler that only parses the request", "bare"},
	{"checks/s from a proxy, 64 connections", "rlstore check", "takes over HTTP and JSON", "rlstore json"},
	{"one caller, p50 in ms", "rlstore 1 p50", "one entry of hashicorp/raft", "engine p50"},
	{"one caller, p50 in ms", "rlstore 1 p50", "two disk syncs in parallel", "2 syncs p50"},
	{"takes/s with certificates and tokens, batches of 1,000", "secure batches", "without them", "rlstore batches"},
	{"takes/s with certificates and tokens, 64 callers", "secure 64", "without them", "rlstore 64"},
	{"calls/s of Envoy's service, 64 callers", "rlstore envoy", "envoyproxy/ratelimit with Redis", "original envoy"},
	{"the same, p99 in ms", "rlstore envoy p99", "envoyproxy/ratelimit with Redis", "original envoy p99"},
	{"calls/s of Envoy's service with --shards 1", "one shard envoy",
		"envoyproxy/ratelimit with Redis", "original envoy"},
	{"the same, p99 in ms", "one shard envoy p99", "envoyproxy/ratelimit with Redis", "original envoy p99"},
	{"takes/s with redis_rate, 64 callers", "rlstore redis_rate", "redis_rate with Redis", "redis redis_rate"},
	{"one caller through examples/llm-gateway, p50 in ms", "gateway p50",
		"calling the fake provider directly", "provider p50"},

	{"takes/s with --fsync-interval 100ms, 64 callers", "rlstore deferred 64", "Redis, 64 callers", "redis 64"},
	{"takes/s with --fsync-interval 100ms, over HTTP and JSON", "rlstore deferred json",
		"an HTTP handler that only parses the request", "bare"},
	{"takes/s with --fsync-interval 100ms, over the Redis port", "rlstore deferred resp",
		"Redis with replicas", "redis-replicas 64"},
	{"one caller with --fsync-interval 100ms, p50 in ms", "rlstore deferred 1 p50", "without it", "rlstore 1 p50"},

	{"takes/s, mode leased, quiet keys, 64 callers", "rlstore leased", "mode strict", "rlstore strict"},
	{"takes/s, mode soft, quiet keys, 64 callers", "rlstore soft", "mode strict", "rlstore strict"},
	{"takes/s, mode leased, one hot key, 64 callers", "rlstore leased hot", "mode strict", "rlstore strict hot"},
	{"takes/s, mode soft, one hot key, 64 callers", "rlstore soft hot", "mode strict", "rlstore strict hot"},
}

// peers are the setups of Redis in the second table.
var peers = []struct{ what, command, name string }{
	{"Redis with replicas and fsync", "Lua", "redis-durable"},
	{"Redis with replicas and fsync", "INCREX", "increx-durable"},
	{"Redis with replicas", "Lua", "redis-replicas"},
	{"Redis with replicas", "INCREX", "increx-replicas"},
	{"Redis with fsync", "Lua", "redis-fsync"},
	{"Redis with fsync", "INCREX", "increx-fsync"},
	{"Redis in memory", "Lua", "redis"},
	{"Redis in memory", "INCREX", "increx"},
}

// table writes Markdown, with aligned columns.
type table struct{ *tabwriter.Writer }

func newTable(out io.Writer) table {
	return table{tabwriter.NewWriter(out, 0, 0, 1, ' ', tabwriter.Debug)}
}

func (t table) line(cells ...string) { fmt.Fprintf(t, "\t %s \t\n", strings.Join(cells, " \t ")) }

func (t table) header(cells ...string) {
	t.line(cells...)
	t.line(slices.Repeat([]string{"---"}, len(cells))...)
}

// print writes both tables in Markdown.
func (r *run) print(ctx context.Context, out io.Writer) error {
	w := newTable(out)
	median := func(name string) string {
		if r.figures[name] == nil {
			return "not measured"
		}
		return amount(r.figures.median(name))
	}

	w.header("what", "rlstore", "compared with", "its figure", "ratio")
	leftOut := func(name string) bool { return r.only != "" && r.figures[name] == nil }
	for _, c := range comparisons {
		if leftOut(c.ours) {
			continue
		}
		ratio := ""
		if ours, theirs := r.figures.median(c.ours), r.figures.median(c.theirs); ours > 0 && theirs > 0 {
			ratio = r.figures.ratios(c.ours, c.theirs)
		}
		w.line(c.what, median(c.ours), c.other, median(c.theirs), ratio)
	}
	for _, p := range []string{"p99", "p99.9"} {
		w.line("batches of 1,000 at half the peak rate, "+p+" in ms", median("rlstore half "+p), "", "", "")
	}
	fmt.Fprintln(w)
	w.header("other stores", "command", "load", "takes/s", "p50 in ms", "p99 in ms")
	for _, p := range peers {
		for _, l := range redisLoads {
			name := p.name + " " + l.name
			if !leftOut(name) {
				w.line(p.what, p.command, l.title, median(name), median(name+" p50"), median(name+" p99"))
			}
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s\n", r.conditions(ctx))
	return err
}

// amount formats a figure: three digits if it is small, else an integer such as 12,345.
func amount(v float64) string {
	if v < 100 {
		return fmt.Sprintf("%.3g", v)
	}
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
