package table

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The hashes fall into two stripes and often collide, so pages fill up and are compacted all the time.
func TestTheTableAndItsCapturesAgreeWithAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	var tab Table
	model := map[string]uint64{} // timestamps by key
	type frozen struct {
		*Capture
		want map[string]uint64
	}
	var captures []frozen
	for timestamp := range uint64(20_000) {
		n := rng.Uint64N(500)
		key, hash := fmt.Sprint(n), n%2<<32|n%100
		at := tab.Find(hash, key, anySet)
		if want, exists := model[key]; at.Found != exists || exists && tab.Get(at).Timestamp() != want {
			t.Fatalf("step %d: key %s is wrong; found: %v, want %v", timestamp, key, at.Found, exists)
		}
		switch {
		case !at.Found:
			tab.Insert(hash, key, rng.IntN(9)).PutHeader(0, timestamp)
			model[key] = timestamp
		case rng.IntN(2) == 0:
			tab.Edit(at).PutHeader(0, timestamp)
			model[key] = timestamp
		default:
			tab.Delete(at)
			delete(model, key)
		}
		testutil.Equal(t, "Len", tab.Len(), len(model))

		if rng.IntN(100) == 0 {
			captures = append(captures, frozen{tab.Capture(), maps.Clone(model)})
		}
		if len(captures) > 0 && rng.IntN(90) == 0 {
			i := rng.IntN(len(captures))
			if c := captures[i]; !maps.Equal(timestampsOf(c.Capture), c.want) {
				t.Fatalf("step %d: a capture has changed", timestamp)
			}
			captures[i].Release()
			captures = slices.Delete(captures, i, i+1)
		}
	}
}

// A restore merges some records while it stages others, which can compact their stripe.
func TestStagedRecordsSurviveACompaction(t *testing.T) {
	const records = 1000
	var tab Table
	hashOf := func(i uint64) uint64 { return 1<<32 - 1 - i/10<<20 } // their runs wrap around the end of the index
	for i := range uint64(records) {
		tab.Stage(hashOf(i), fmt.Sprint(i), 1).PutHeader(0, i)
		tab.Insert(0, "merged", 9)
		tab.Delete(tab.Find(0, "merged", anySet))
	}
	tab.Flush()
	for i := range uint64(records) {
		if at := tab.Find(hashOf(i), fmt.Sprint(i), anySet); !at.Found || tab.Get(at).Timestamp() != i {
			t.Fatalf("record %d is lost", i)
		}
	}
}

// Replicas have different layouts, depending on when they loaded a snapshot.
func TestASweepDoesNotDependOnTheLayout(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	hashes := make([]uint64, 2000)
	for i := range hashes {
		hashes[i] = rng.Uint64N(500) << (HashBits - 9) // about four records share each hash
	}
	var tables [2]Table
	for i := range tables {
		for _, n := range rng.Perm(len(hashes)) {
			tables[i].Insert(hashes[n], fmt.Sprint(n), 2)
		}
	}
	var cursors [2]uint64
	for step := 0; tables[0].Len() > 0; step++ {
		if step > 100*len(hashes) {
			t.Fatal("the sweeps missed some records")
		}
		budget := 1 + rng.IntN(20)
		var visited [2][]string
		for i := range tables {
			cursors[i] = tables[i].Sweep(cursors[i], budget, func(r Record) bool {
				visited[i] = append(visited[i], r.Key())
				return true
			})
			slices.Sort(visited[i])
		}
		if cursors[0] != cursors[1] || !slices.Equal(visited[0], visited[1]) {
			t.Fatalf("sweep %d visited %q and ended at %x", step, visited, cursors)
		}
	}
}

func anySet(Record) bool { return true }

func timestampsOf(c *Capture) map[string]uint64 {
	timestamps := map[string]uint64{}
	for _, pages := range c.Stripes {
		for r := range pages.Records {
			timestamps[r.Key()] = r.Timestamp()
		}
	}
	return timestamps
}

// Each round replaces all records with new ones of another size.
func TestTheTableIsCompacted(t *testing.T) {
	const live, rounds = 20_000, 12
	var tab Table
	hashOf := func(i uint64) uint64 { return i * 0x9e3779b97f4a7c15 >> (64 - HashBits) }
	find := func(i uint64) Place {
		at := tab.Find(hashOf(i), fmt.Sprint(i), anySet)
		if !at.Found || tab.Get(at).Timestamp() != i {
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
