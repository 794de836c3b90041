package logqueue

import (
	"bufio"
	"fmt"
	"io"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachLineIsPassedOnInOrderOrCounted(t *testing.T) {
	reader, pipe := io.Pipe()
	w, before := New(pipe), dropped.Load()
	const lines = 2 * maxBytes / 100
	for i := range lines { // nobody reads yet
		fmt.Fprintf(w, "%099d\n", i)
	}
	lost := int(dropped.Load() - before)
	if lost == 0 || lost > lines/2 {
		t.Fatalf("%d of %d lines were dropped, want almost half", lost, lines)
	}
	in := bufio.NewScanner(reader)
	for i := range lines - lost {
		in.Scan()
		testutil.Equal(t, "a line", in.Text(), fmt.Sprintf("%099d", i))
	}
	go fmt.Fprintln(w, "later")
	in.Scan()
	testutil.Equal(t, "a line after the jam", in.Text(), "later")
}

func TestALineIsCountedIfItsReaderHasEnded(t *testing.T) {
	reader, pipe := io.Pipe()
	reader.Close()
	before := dropped.Load()
	fmt.Fprintln(New(pipe), "lost")
	testutil.Eventually(t, "the line is counted", func() bool { return dropped.Load() == before+1 })
}
