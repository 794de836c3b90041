package main

import (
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
