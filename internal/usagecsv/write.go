// Package usagecsv writes and reads usage as CSV, for spreadsheets.
package usagecsv

import (
	"encoding/csv"
	"io"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Writer writes rows under a header. Call Flush after the last one.
type Writer struct {
	csv        *csv.Writer
	start, end timeCell
}

// NewWriter returns a writer that has buffered the header.
func NewWriter(w io.Writer) *Writer {
	out := &Writer{csv: csv.NewWriter(w)}
	_ = out.csv.Write([]string{"key", "limit_name", "used", "limit", "window_start", "window_end"}) // Flush reports it
	return out
}

// Write buffers a row.
func (w *Writer) Write(u *api.Usage) error {
	return w.csv.Write([]string{
		escape(u.Key), escape(u.LimitName), strconv.FormatInt(u.Used, 10), strconv.FormatInt(u.Limit, 10),
		w.start.format(u.WindowStart), w.end.format(u.WindowEnd),
	})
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
