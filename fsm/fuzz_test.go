package fsm

import (
	"bufio"
	"bytes"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
)

// The fuzzer makes kinds and bodies of entries, and the tests add a valid header. Whatever an entry
// contains, no replica may panic, and all replicas must agree.

// FuzzEntry applies a body twice, at two timestamps, to two new machines. One of them loads
// a snapshot in between.
func FuzzEntry(f *testing.F) {
	log := newLogMaker(1, 5)
	for range 30 {
		e := log.entry()
		f.Add(e[1], uint64(second), e[header.Size:])
	}
	own := ownAllSlots(header.Newest)
	in := bufio.NewReaderSize(nil, 256<<10) // reused; otherwise, most of the time goes into allocating it
	f.Fuzz(func(t *testing.T, kind uint8, later uint64, body []byte) {
		one, two := New(testShard, Options{}), New(testShard, Options{})
		applyToBoth(t, one, two, 1, own)
		e := bodyEntry(kind, body)
		if !applyToBoth(t, one, two, 2, e) {
			return
		}
		in.Reset(bytes.NewReader(takeSnapshot(t, one)))
		two = New(testShard, Options{})
		if err := two.LoadSnapshot(in); err != nil {
			t.Fatalf("the machine can't load its own snapshot: %v", err)
		}
		header.Seal(e, later)
		if applyToBoth(t, one, two, 3, e) && later%8 == 0 && !bytes.Equal(takeSnapshot(t, one), takeSnapshot(t, two)) {
			t.Fatal("the machine that loaded a snapshot differs")
		}
	})
}

// applyToBoth applies an entry to two machines in the same state, and checks that they agree. It reports
// whether they accepted the entry.
func applyToBoth(t *testing.T, one, two *Machine, index uint64, entry []byte) bool {
	t.Helper()
	a, err := one.Apply(index, entry)
	b, err2 := two.Apply(index, entry)
	if err != nil || err2 != nil {
		if err == nil || err2 == nil || err.Error() != err2.Error() {
			t.Fatalf("one machine says %v, the other %v", err, err2)
		}
		return false
	}
	if !reflect.DeepEqual(a, b) {
		t.Fatalf("the machines differ: %+v and %+v", a, b)
	}
	for _, reply := range a.Replies {
		decodeReply(reply)
	}
	return true
}
