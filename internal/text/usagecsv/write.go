// Package usagecsv writes and reads usage as CSV, for spreadsheets.
package usagecsv

import (
	"encoding/csv"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Writer writes rows under a header. Call Flush after the last one.
type Writer struct {
	csv        *csv.Writer
	wide       bool
	start, end timeCell
}

var (
	columns     = []string{"key", "limit_name", "used", "limit", "window_start", "window_end"}
	wideColumns = []string{"included", "from_credits", "owed", "overage"}
)

// NewWriter returns a writer that has buffered the header. For wide, see [api.UsageQuery.Wide].
func NewWriter(w io.Writer, wide bool) *Writer {
	out, header := &Writer{csv: csv.NewWriter(w), wide: wide}, columns
	if wide {
		header = slices.Concat(columns, wideColumns)
	}
	_ = out.csv.Write(header) // Flush reports it
	return out
}

// Write buffers a row.
func (w *Writer) Write(u *api.Usage) error {
	cells := append(make([]string, 0, 10),
		escape(u.Key), escape(u.LimitName), strconv.FormatInt(u.Used, 10), strconv.FormatInt(u.Limit, 10),
		w.start.format(u.WindowStart), w.end.format(u.WindowEnd),
	)
	if w.wide {
		parts := Parts(u, "")
		cells = append(cells, parts[:]...)
	}
	return w.csv.Write(cells)
}

// Parts returns the cells of the wide columns. Those that the row doesn't know get the text unknown.
func Parts(u *api.Usage, unknown string) [4]string {
	text := func(n int64) string { return strconv.FormatInt(n, 10) }
	if !u.HasParts() {
		return [...]string{unknown, text(u.FromCredits), unknown, unknown}
	}
	return [...]string{text(u.Included), text(u.FromCredits), text(u.Owed), text(u.Overage)}
}

// Flush writes what is buffered.
func (w *Writer) Flush() error {
	w.csv.Flush()
	return w.csv.Error()
}

// timeCell remembers the last time in a column, which most rows share.
type timeCell struct {
	time time.Time
	text string
}

func (c *timeCell) format(t *time.Time) string {
	if t == nil {
		return ""
	}
	if !t.Equal(c.time) {
		c.time, c.text = *t, t.Format(time.RFC3339Nano)
	}
	return c.text
}
