package fsm

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"os"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/snapshot"
)

var recordFormat = flag.Bool("record-format", false, "record the logs that are missing from testdata")

// The records of a recorded log.
const (
	recordedEntry    = 1
	recordedReplies  = 2 // to the previous entry
	recordedSnapshot = 3 // after the previous entry
)

// During an upgrade, two versions apply the same log. They must return the same bytes, and read each other's
// snapshots.
func TestFormat1NeverChanges(t *testing.T) {
	for _, name := range []string{"format1.bin", "format1_budgets.bin"} {
		t.Run(name, func(t *testing.T) {
			path := "testdata/" + name
			if _, err := os.Stat(path); *recordFormat && errors.Is(err, os.ErrNotExist) {
				recordLog(t, path)
			}
			replayLog(t, path)
		})
	}
}

func replayLog(t *testing.T, path string) {
	in := must(snapshot.NewReader(bytes.NewReader(must(os.ReadFile(path)))))
	r := newRig(t)
	var replies []byte
	for {
		typ, recorded, err := in.Next()
		switch {
		case err == io.EOF:
			return
		case err != nil:
			t.Fatal(err)
		case typ == recordedEntry:
			replies = bytes.Join(r.apply(recorded), nil)
		case typ == recordedReplies && !bytes.Equal(replies, recorded):
			t.Fatalf("entry %d now has the replies\n%q, not\n%q", r.index, replies, recorded)
		case typ == recordedSnapshot:
			if !bytes.Equal(takeSnapshot(t, r.m), recorded) {
				t.Fatalf("the snapshot after entry %d has changed", r.index)
			}
			testutil.Must(t, r.m.LoadSnapshot(bytes.NewReader(recorded)))
		}
	}
}

func recordLog(t *testing.T, path string) {
	var file bytes.Buffer
	out := snapshot.NewWriter(&file, snapshot.Header{})
	r, l := newRig(t), newLogMaker(1, 8)
	for range 10 { // only edited policies have warnings
		l.editPolicy()
	}
	for i := range 400 {
		entry := l.entry()
		out.Record(recordedEntry, entry)
		out.Record(recordedReplies, bytes.Join(r.apply(entry), nil))
		if i%100 == 99 {
			out.Record(recordedSnapshot, takeSnapshot(t, r.m))
		}
	}
	testutil.Must(t, errors.Join(out.Close(), os.WriteFile(path, file.Bytes(), 0o644)))
}
