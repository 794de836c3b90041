package check

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/fsm"
)

// The decoder must accept everything that the store accepts, and encoding its result must give the same entry.
func FuzzDecode(f *testing.F) {
	w := newWorld(f, 1, defaultSetup(1)).run(100)
	for _, e := range append(w.log0, w.groups[0].entries...) {
		f.Add(e.Data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) >= 16 {
			data = restamp(data, stampOf(data)) // corrects the checksum
		}
		sets := map[string]*limitSet{}
		d, err := decode(data, sets)
		if _, refused := fsm.New(1).Apply(1, data); refused == nil && err != nil {
			t.Fatalf("the store accepts an entry that the decoder rejects: %v", err)
		}
		if err != nil || d.kind != entryTakes {
			return
		}
		again, err := decode(rebuild(t, data, func(*logGroup) {}), sets)
		if err != nil {
			t.Fatal(err)
		}
		for i := range d.groups {
			got, want := again.groups[i], d.groups[i]
			same := got.atomic == want.atomic && got.session == want.session && got.seq == want.seq && got.acked == want.acked &&
				slices.EqualFunc(got.ops, want.ops, func(x, y logOp) bool {
					return x.kind == y.kind && x.set.same(y.set) && x.cost == y.cost && x.key == y.key && x.requestID == y.requestID
				})
			if !same {
				t.Fatalf("group %d is %+v, and written and read again %+v", i, want, got)
			}
		}
	})
}

// If the file ends in the middle of a line, only that line is lost.
func FuzzReadReplica(f *testing.F) {
	w := newWorld(f, 1, defaultSetup(1)).run(40)
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	for _, e := range w.groups[0].entries[:4] {
		if err := enc.Encode(e); err != nil {
			f.Fatal(err)
		}
	}
	f.Add(b.Bytes(), 100)
	f.Fuzz(func(t *testing.T, data []byte, cut int) {
		whole, err := ReadReplica("n", bytes.NewReader(data))
		if err != nil {
			return
		}
		cut = max(0, min(cut, len(data)))
		torn, err := ReadReplica("n", bytes.NewReader(data[:cut]))
		if err != nil {
			t.Fatalf("torn at %d of %d: %v", cut, len(data), err)
		}
		if len(torn.Entries) > len(whole.Entries) ||
			len(torn.Entries) > 0 && !reflect.DeepEqual(torn.Entries, whole.Entries[:len(torn.Entries)]) {
			t.Fatalf("torn at %d of %d there are other entries", cut, len(data))
		}
	})
}
