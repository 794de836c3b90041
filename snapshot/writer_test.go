package snapshot

import (
	"errors"
	"io"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestWriterRejectsInvalidRecords(t *testing.T) {
	for name, write := range map[string]func(*Writer) error{
		"footer's type": func(w *Writer) error { return w.Record(0, nil) },
		"too large":     func(w *Writer) error { return w.Record(1, make([]byte, MaxRecord+1)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWriter(io.Discard, testHeader)
			if write(w) == nil {
				t.Error("Record succeeded, want an error")
			}
			if w.Close() == nil {
				t.Error("Close succeeds after an invalid record")
			}
		})
	}
}

func TestRecordFailsAfterClose(t *testing.T) {
	w := NewWriter(io.Discard, testHeader)
	testutil.Must(t, w.Close())
	if w.Record(1, nil) == nil || w.Close() == nil {
		t.Error("a closed writer accepts a record")
	}
}

// failAfter fails after n bytes.
type failAfter struct{ n int }

var errDisk = errors.New("disk full")

func (f *failAfter) Write(p []byte) (int, error) {
	f.n -= len(p)
	if f.n < 0 {
		return 0, errDisk
	}
	return len(p), nil
}

func TestWriteErrorsReachClose(t *testing.T) {
	file := smallFile(t)
	for n := range len(file) {
		w := NewWriter(&failAfter{n}, testHeader)
		for _, p := range []string{"first", "", "third"} {
			_ = w.Record(1, []byte(p)) // Close returns the error
		}
		if err := w.Close(); !errors.Is(err, errDisk) {
			t.Fatalf("disk full after %d bytes: Close returned %v, want errDisk", n, err)
		}
	}
}
