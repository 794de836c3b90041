package fsm

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// Tallies are stored like buckets, so snapshots, backups and the memory limit need nothing new. Their set has one
// token bucket that is never advanced, whose tokens are the count. The name of its policy describes the window.

// tallyInfo says what the tallies of a set count. Times are times of day.
type tallyInfo struct {
	// These identify the tallies.
	policy    string
	pooled    bool
	limitName string
	start     int64
	end       int64

	// These are as of the last charge.
	limit   int64
	nextEnd int64 // when the window after this one ends
	until   int64 // when the window is no longer kept
}

// tallyMark begins the policy name of every set of tallies. No other name has control characters there.
const tallyMark = "\x02"

const (
	tallyKeyspace = tallyMark + "%q %t %q %d %d"
	tallyName     = tallyKeyspace + " %d %d %d"
)

// becomeTallySet makes s a set of tallies, if its name says so.
func (s *limitSet) becomeTallySet() {
	if s.format < 3 || !strings.HasPrefix(s.policyName, tallyMark) || len(s.limits) != 1 {
		return
	}
	t := &tallyInfo{}
	_, err := fmt.Sscanf(s.policyName, tallyName,
		&t.policy, &t.pooled, &t.limitName, &t.start, &t.end, &t.limit, &t.nextEnd, &t.until)
	if err != nil {
		return
	}
	s.tally, s.keyspace = t, fmt.Sprintf(tallyKeyspace, t.policy, t.pooled, t.limitName, t.start, t.end)
	if s.owner = t.policy; t.pooled {
		s.owner += poolMark
	}
	// A tally is in the same stripe as its key's bucket, so a listing sees both at the same moment.
	s.nameHash, s.hashSalt = table.HashOfPolicy(t.policy), uint32(api.Hash(s.keyspace))
}

// encodeTallySet returns the set for the tallies of limit i, in the window that contains wall.
func (s *limitSet) encodeTallySet(i int, wall int64) string {
	l := &s.limits[i]
	c := l.Calendar()
	after := func(windows int64) int64 {
		if start, ok := c.NthStart(wall, windows); ok {
			return start
		}
		return calendar.MaxTime + 1
	}
	until := after(s.keep(i) + 1)
	if l.Per == 0 { // a date in the oldest kept month may be one window further back for keys with another billing day
		until = after(s.keep(i) + 2)
	}
	name := fmt.Sprintf(tallyName, s.policyName, s.pooled, s.limitNames[i], c.Start(wall), after(1), l.Burst, after(2),
		until)
	counter := wire.Limit{Rate: 1, PerNS: calendar.Day, Burst: algorithm.MaxBurst}
	return string(wire.AppendLimitSet(nil, &wire.LimitSet{Policy: name, Limits: []wire.Limit{counter}}))
}

// tallySet is like encodeTallySet, but interns the set. It usually finds it in s's cache.
func (m *Machine) tallySet(s *limitSet, i int, wall int64) *limitSet {
	t := s.keeps[i].lastUsed
	if t == nil || m.sets.get(t.id) != t || wall < t.tally.start || wall >= t.tally.end {
		t = m.sets.mustIntern(s.encodeTallySet(i, wall), s.format).set
		s.keeps[i].lastUsed = t
	}
	return t
}

// keptLimit is the keep of a limit.
type keptLimit struct {
	windows  int64
	lastUsed *limitSet // see Machine.tallySet
}

// keepsOf returns one element for each limit of a key, or nil if none keeps usage.
func keepsOf(set *wire.LimitSet, format uint8) (keeps []keptLimit) {
	own := set.Limits[:len(set.Limits)-set.PoolLimits]
	for i, l := range own {
		if l.Keep > 0 && l.Algorithm.Traits().Calendar && format >= 3 {
			if keeps == nil {
				keeps = make([]keptLimit, len(own))
			}
			keeps[i].windows = l.Keep
		}
	}
	return keeps
}

// keep returns for how many finished windows limit i keeps usage.
func (s *limitSet) keep(i int) int64 {
	if i >= len(s.keeps) {
		return 0
	}
	return s.keeps[i].windows
}

// longerKept returns the set whose tallies stay longer. other may come from a corrupt record.
func longerKept(s, other *limitSet) *limitSet {
	if other != nil && other.tally != nil && other.tally.until > s.tally.until {
		return other
	}
	return s
}

// tokensOfTally reads a tally's record. A corrupt one may read as 0, and the sweep deletes it.
func tokensOfTally(rec table.Record) int64 {
	if len(rec.Words()) < wordSize {
		return 0
	}
	return min(max(int64(binary.LittleEndian.Uint64(rec.Words())), 0), algorithm.MaxBurst)
}
