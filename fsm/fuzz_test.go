package fsm

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
)

// The fuzzer makes kinds and bodies of entries, and the tests add a valid header. Whatever an entry
// contains, no replica may panic, all replicas must agree, and a stopped one must stay stopped.

// FuzzEntry applies a body twice, at two stamps, to two new machines. One of them is restored
// from a snapshot in between.
func FuzzEntry(f *testing.F) {
	log := newLogMaker(1, 5)
	for range 30 {
		e := log.entry()
		f.Add(e[1], uint64(second), e[header.Size:])
	}
	own := ownAllSlots()
	in := bufio.NewReaderSize(nil, 256<<10) // reused; otherwise, most of the time goes into allocating it
	f.Fuzz(func(t *testing.T, kind uint8, later uint64, body []byte) {
		one, two := New(testShard), New(testShard)
		applyToBoth(t, one, two, 1, own)
		e := append(header.Begin(make([]byte, 0, header.Size+len(body)), kind), body...)
		header.Seal(e, 7)
		if !applyToBoth(t, one, two, 2, e) {
			return
		}
		in.Reset(bytes.NewReader(takeSnapshot(t, one)))
		two = New(testShard)
		if err := two.LoadSnapshot(in); err != nil {
			t.Fatalf("the machine can't restore its own snapshot: %v", err)
		}
		header.Seal(e, later)
		if applyToBoth(t, one, two, 3, e) && later%8 == 0 && !bytes.Equal(takeSnapshot(t, one), takeSnapshot(t, two)) {
			t.Fatal("the restored machine differs")
		}
	})
}

// applyToBoth applies an entry to two machines in the same state, and checks that they agree. It reports
// whether they accepted the entry. If not, it checks that the first one has stopped.
func applyToBoth(t *testing.T, one, two *Machine, index uint64, entry []byte) bool {
	t.Helper()
	a, err := one.Apply(index, entry)
	b, err2 := two.Apply(index, entry)
	if err != nil || err2 != nil {
		if err == nil || err2 == nil || err.Error() != err2.Error() {
			t.Fatalf("one machine says %v, the other %v", err, err2)
		}
		if _, again := one.Apply(index+1, EncodeTick(0)); again == nil {
			t.Fatalf("the machine applied an entry after %v", err)
		}
		c := one.Capture()
		defer c.Release()
		if _, again := c.WriteTo(nil); again == nil {
			t.Fatalf("the machine wrote a snapshot after %v", err)
		}
		return false
	}
	if len(a.Replies) != len(b.Replies) {
		t.Fatalf("one machine returned %d replies, the other %d", len(a.Replies), len(b.Replies))
	}
	for i, reply := range a.Replies {
		if !bytes.Equal(reply, b.Replies[i]) {
			t.Fatalf("the machines differ: %x and %x", reply, b.Replies[i])
		}
		decodeReply(t, reply)
	}
	return true
}
