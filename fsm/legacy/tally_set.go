package legacy

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Tallies are stored like buckets, so snapshots, backups and the memory limit need nothing new. Their set has one
// token bucket that is never advanced, whose tokens are the count. The name of its policy describes the window.

// Tally says what a key was charged for one limit in one window. Policy, the pool, LimitName, Start and End identify it.
// The limit and the other times are as of its last charge.
type Tally struct {
	Policy    string
	LimitName string
	meter.Window
	Used, Limit int64
}

// ReadTally returns the tally in a record whose set s has IsTally.
func ReadTally(s *bucket.Set, rec table.Record) Tally {
	t := *infoOf(s).tally
	t.Used = tokensOfTally(rec)
	return t
}

// tallyMark begins the policy name of every set of tallies. No other name has control characters there.
const tallyMark = "\x02"

const (
	tallyKeyspace = tallyMark + "%q %t %q %d %d"
	tallyName     = tallyKeyspace + " %d %d %d"
)

// becomeTallySet makes s a set of tallies, if its name says so.
func becomeTallySet(s *bucket.Set) {
	if !strings.HasPrefix(s.Policy, tallyMark) || len(s.Limits) != 1 {
		return
	}
	t, pooled := &Tally{}, false
	_, err := fmt.Sscanf(s.Policy, tallyName, &t.Policy, &pooled, &t.LimitName, &t.Start, &t.End, &t.Limit, &t.NextEnd, &t.Until)
	if err != nil {
		return
	}
	infoOf(s).tally = t
	s.IsTally, s.KeptUntil = true, t.Until
	s.Keyspace = fmt.Sprintf(tallyKeyspace, t.Policy, pooled, t.LimitName, t.Start, t.End)
	// A tally is in the same stripe as its key's bucket, so a listing sees both at the same moment.
	owner := bucket.Probe(t.Policy, pooled)
	s.Owner, s.NameHash, s.HashSalt = owner.Keyspace, owner.NameHash, uint32(api.Hash(s.Keyspace))
}

// encodeTallySet returns the set for the tallies of limit i, in the window that contains wall.
func encodeTallySet(s *bucket.Set, i int, wall int64) string {
	l := &s.Limits[i]
	c := l.Calendar()
	after := func(windows int64) int64 {
		if start, ok := c.NthStart(wall, windows); ok {
			return start
		}
		return calendar.MaxTime + 1
	}
	until := after(s.Keep(i) + 1)
	if l.Per == 0 { // a date in the oldest kept month may be one window further back for keys with another billing day
		until = after(s.Keep(i) + 2)
	}
	name := fmt.Sprintf(tallyName, s.Policy, s.Pooled, s.Names[i], c.Start(wall), after(1), l.Burst, after(2), until)
	counter := wire.Limit{Rate: 1, PerNS: calendar.Day, Burst: algorithm.MaxBurst}
	return string(wire.AppendLimitSet(nil, &wire.LimitSet{Policy: name, Limits: []wire.Limit{counter}}))
}

// tallySet is like encodeTallySet, but interns the set. It usually finds it in s's cache.
func (k *Keeper) tallySet(s *bucket.Set, i int, wall int64) *bucket.Set {
	cached := &infoOf(s).tallySets[i]
	t := *cached
	if t == nil || k.store.Sets.Get(t.ID) != t || !infoOf(t).tally.Contains(wall) {
		*cached = k.store.Sets.MustIntern(encodeTallySet(s, i, wall), s.Format).Set
	}
	return *cached
}

// keepsOf returns [bucket.BeforeLedger.Keeps].
func keepsOf(set *wire.LimitSet) (keeps []int64) {
	own := set.Limits[:len(set.Limits)-set.PoolLimits]
	for i, l := range own {
		if l.Keep <= 0 || !l.Algorithm.Traits().Calendar {
			continue
		}
		if keeps == nil {
			keeps = make([]int64, len(own))
		}
		keeps[i] = l.Keep
	}
	return keeps
}

// longerKept returns the set whose tallies stay longer. other may come from a corrupt record.
func longerKept(s, other *bucket.Set) *bucket.Set {
	if other != nil && other.IsTally && other.KeptUntil > s.KeptUntil {
		return other
	}
	return s
}

// tokensOfTally reads a tally's record. A corrupt one may read as 0, and the sweep deletes it.
func tokensOfTally(rec table.Record) int64 {
	if len(rec.Words()) < table.WordSize {
		return 0
	}
	return min(max(int64(binary.LittleEndian.Uint64(rec.Words())), 0), algorithm.MaxBurst)
}

// OverflowTally is the key of a window's overflow tally.
const OverflowTally = store.OverflowMark

// findTally returns the place of a key's tally, and its tokens. s need not be interned.
func findTally(st *store.Store, s *bucket.Set, key string) (table.Place, int64) {
	place := st.Find(s, key, s.BucketHashOf(key))
	if !place.Found {
		return place, 0
	}
	return place, tokensOfTally(st.Record(place))
}

// putTally replaces the tally at a place. The places of other records are invalid afterwards.
func (k *Keeper) putTally(s *bucket.Set, key string, place table.Place, tokens int64) {
	t := &k.tally
	t.Begin(bucket.Edition{Set: s}, k.store.Timestamp)
	t.Key, t.Place = key, place
	t.Levels[0].Tokens = min(tokens, algorithm.MaxBurst)
	if tokens == 0 {
		k.store.Delete(t)
	} else {
		k.store.PutRecord(store.Buckets, t)
	}
	t.Key = "" // so that the entry can be freed
}

// MergeOverflowTally is like [store.Store.MergeOverflow] for an overflow tally, but adds the two up.
func MergeOverflowTally(st *store.Store, b *bucket.Bucket) {
	place, before := findTally(st, b.Set, b.Key)
	b.Place = place
	if place.Found {
		b.Set = longerKept(b.Set, st.SetAt(place))
		b.Levels[0].Tokens = min(b.Levels[0].Tokens+before, algorithm.MaxBurst)
	}
}
