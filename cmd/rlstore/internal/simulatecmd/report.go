package simulatecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/simulate"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

func printReport(w io.Writer, r *simulate.Report) {
	fmt.Fprint(w, describe.Count(int(r.Requests), "request", "requests"))
	if r.Requests == 0 {
		fmt.Fprintln(w)
		return
	}
	fmt.Fprintf(w, " from %s to %s UTC, %s skipped\n", r.From.Format(time.DateTime), r.To.Format(time.DateTime),
		describe.Count(int(r.Skipped), "line", "lines"))
	for _, s := range r.Skips {
		fmt.Fprintf(w, "  %d skipped, first at %s:%d: %s\n", s.Lines, safetext.Line(s.File), s.Line, s.Reason)
	}
	printNotes(w, r.Notes)

	fmt.Fprintln(w)
	cli.WriteRow(w, "POLICY", "FILE", "REQUESTS DENIED", "KEYS DENIED")
	for _, p := range r.Policies {
		keys := fmt.Sprintf("%d of %d (%s)", p.KeysDenied, p.Keys, percent(int64(p.KeysDenied), int64(p.Keys)))
		cli.WriteRow(w, p.Name, p.File, share(p.Denied, p.Requests), keys)
	}
	for _, p := range r.Policies {
		if p.Denied > 0 || len(p.Notes) > 0 {
			fmt.Fprintf(w, "\n%s in %s\n", p.Name, safetext.Line(p.File))
			printNotes(w, p.Notes)
		}
		if p.Denied > 0 {
			printDenials(w, r, &p)
		}
	}
}

func printNotes(w io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(w, " ", safetext.Line(note))
	}
}

func printDenials(w io.Writer, r *simulate.Report, p *simulate.PolicyReport) {
	var limits []string
	for _, l := range p.Limits {
		limits = append(limits, fmt.Sprintf("%s: %d", l.Limit, l.Denied))
	}
	step := describe.DurationMS(r.Chart.StepMS)
	cli.WriteRow(w, "  requests", chart(r.Chart.Requests, step))
	cli.WriteRow(w, "  denied", chart(p.Chart, step))
	cli.WriteRow(w, "  by limit", strings.Join(limits, ", "))
	fmt.Fprintln(w)
	cli.WriteRow(w, "  KEY", "REQUESTS", "DENIED")
	for _, k := range p.Top {
		cli.WriteRow(w, "  "+k.Key, k.Requests, share(k.Denied, k.Requests))
	}
}

// chart draws a bar for each count. Only 0 has no bar.
func chart(counts []int64, step string) string {
	bars, peak := []rune("·▁▂▃▄▅▆▇█"), slices.Max(counts)
	var line []rune
	for _, n := range counts {
		line = append(line, bars[max(min(n, 1), n*int64(len(bars)-1)/max(1, peak))])
	}
	return fmt.Sprintf("%s  up to %d per %s", string(line), peak, step)
}

func share(part, whole int64) string { return fmt.Sprintf("%d (%s)", part, percent(part, whole)) }

// percent never rounds to none or all.
func percent(part, whole int64) string {
	switch p := 100 * float64(part) / float64(max(1, whole)); {
	case part == 0 || part == whole:
		return fmt.Sprintf("%.0f%%", p)
	case p < 0.1:
		return "<0.1%"
	default:
		return fmt.Sprintf("%.1f%%", min(p, 99.9))
	}
}
