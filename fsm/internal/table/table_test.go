package table

import (
	"fmt"
	"testing"
)

// Each round replaces all records with new ones of another size.
func TestTheTableIsCompacted(t *testing.T) {
	const live, rounds = 20_000, 12
	var tab Table
	hashOf := func(i uint64) uint64 { return i * 0x9e3779b97f4a7c15 >> (64 - HashBits) }
	find := func(i uint64) Place {
		at := tab.Find(hashOf(i), fmt.Sprint(i), func(uint32) bool { return true })
		if !at.Found || tab.Get(at).Stamp() != i {
			t.Fatalf("record %d is lost", i)
		}
		return at
	}
	for i := range uint64(live * rounds) {
		words := 3 + int(i/live%2)
		tab.Insert(hashOf(i), fmt.Sprint(i), words).PutHeader(0, i)
		if i >= live {
			tab.Delete(find(i - live))
		}
	}
	if tab.Len() != live {
		t.Fatalf("%d records, want %d", tab.Len(), live)
	}
	needed, used := live*RecordSize(len("239999"), 4), 0
	for i := range tab.stripes {
		used += len(tab.stripes[i].pages) * pageSize
	}
	// A quarter may be dead. Besides, each stripe may have a dead page and a half full one.
	if most := needed*4/3 + stripes*2*pageSize; used > most {
		t.Fatalf("%d bytes of pages for %d bytes of records, want at most %d", used, needed, most)
	}
}
