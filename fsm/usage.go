package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// describeUsed adds what each limit has used to the answer to a peek. It changes nothing in m.
func (m *Machine) describeUsed(b *bucket, res *result) {
	res.HasUsed = true
	m.holds.attachPermits(b) // storing an edit clears them
	used := b.used()
	unswitched := b.talliesEdited && b.edit == renumbered // the tallies may be missing, or in another window
	for i := range res.Limits {
		res.Limits[i].Used = min(max(0, used[i]), algorithm.MaxBurst)
		if b.set.keep(i) > 0 && !unswitched && !isOverflowKey(b.key) {
			tallies, _ := decodeLimitSet(b.set.encodeTallySet(i, b.at.Wall), b.set.format) // it was just encoded
			_, res.Limits[i].Used = m.findTally(tallies, b.key)
		}
	}
}

// setUsed applies an import. b is the key's own bucket.
func (m *Machine) setUsed(op *operation, b *bucket, res *result) opError {
	noRoom := m.needsOverflowBucket(b)
	for name := range op.Costs.All() {
		i := b.set.indexOf(name)
		if i < 0 || i >= b.set.numKeyLimits || b.set.limits[i].CountsPermits() {
			return opErrorf(api.InvalidRequest, "policy %q has no limit %q with tokens for this key",
				b.set.policyName, name)
		}
		if b.set.keep(i) > 0 {
			tallies := m.tallySet(b.set, i, b.at.Wall)
			place, _ := m.findTally(tallies, b.key)
			noRoom = noRoom || !place.Found && !m.hasRoom(tallies, b.key)
		}
	}
	if noRoom {
		return opErrorf(api.Conflict, "policy %q has no room for another key; raise its max_keys or bucket-memory",
			b.set.policyName)
	}
	for name, tokens := range op.Costs.All() {
		i := b.set.indexOf(name)
		b.levels[i] = b.set.limits[i].WithUsed(tokens, b.at)
	}
	m.holds.attachLeasesAndClamp(b)
	m.storeBucket(b)
	for name, tokens := range op.Costs.All() {
		if i := b.set.indexOf(name); b.set.keep(i) > 0 {
			tallies := m.tallySet(b.set, i, b.at.Wall)
			place, _ := m.findTally(tallies, b.key)
			m.putTally(tallies, b.key, place, tokens)
		}
	}
	res.Status = wire.StatusState
	m.holds.attachPermits(b) // storing has cleared them
	b.describeForCost(res, 1)
	return opError{}
}

// Usage is what a key has used of a limit.
type Usage struct {
	Key, LimitName string // Key is "" for overflow, of which there can be many rows
	Used, Limit    int64

	// The window of a fixed_window limit, as times of day. Otherwise they are 0.
	Start, End int64
	// If the row comes from a limit with keep, NextEnd is when the following window ends. Otherwise, it is 0, and the
	// row is current.
	NextEnd int64

	Unconfirmed int64 // see [api.Usage]
}

// TimeOfDay returns the shard's time of day at a cluster time, in nanoseconds since 1970.
func (m *Machine) TimeOfDay(stamp uint64) int64 { return momentAt(stamp, m.Stats().WallOffset).Wall }

// UsageReader reads all usage of a policy, in any order. It changes nothing, and may run in any goroutine.
type UsageReader struct {
	m       *Machine
	policy  *policy.Set
	now     uint64
	stripes []int                     // that remain
	decoded map[*policy.Set]*limitSet // the catalog's limits
	b       bucket
	rows    []Usage
}

// ReadUsage returns a reader of the usage as of the cluster time now, or later. p is the policy in the catalog. If key
// isn't "", the reader may skip other keys.
func (m *Machine) ReadUsage(p *policy.Set, key string, now uint64) *UsageReader {
	r := &UsageReader{m: m, policy: p, now: now, decoded: map[*policy.Set]*limitSet{}}
	named := limitSet{nameHash: hashOfName(p.Policy)}
	own, overflow := table.StripeOf(named.bucketHashOf(key)), table.StripeOf(named.bucketHashOf(overflowTally))
	for stripe := range table.Stripes {
		if key == "" || m.Stats().OverflowBuckets > 0 || stripe == own || stripe == overflow {
			r.stripes = append(r.stripes, stripe)
		}
	}
	return r
}

// Next returns more rows, which are valid until the next call. It delays Apply while it reads 1/256 of the buckets.
func (r *UsageReader) Next() (rows []Usage, ok bool) {
	if len(r.stripes) == 0 {
		return nil, false
	}
	rows, r.stripes = r.readStripe(r.stripes[0]), r.stripes[1:]
	return rows, true
}

func (r *UsageReader) readStripe(stripe int) []Usage {
	r.m.mu.RLock()
	defer r.m.mu.RUnlock()
	r.rows = r.rows[:0]
	wall := momentAt(r.now, r.m.wallOffset).Wall
	for rec := range r.m.table.Stripe(stripe).Records {
		switch s := r.m.sets.get(rec.SetID()); {
		case s == nil:
		case s.tally != nil:
			if t := s.tally; t.policy == r.policy.Policy && wall < t.until {
				r.add(Usage{rec.Key(), t.limitName, tokensOfTally(rec), t.limit, t.start, t.end, t.nextEnd, 0})
			}
		case s.policyName == r.policy.Policy && s.pooled == (r.policy.PoolLimits > 0):
			r.readBucket(rec, s)
		}
	}
	return r.rows
}

// readBucket adds the limits of a bucket that have no tallies. stored is the set of its record.
func (r *UsageReader) readBucket(rec table.Record, stored *limitSet) {
	m, b := r.m, &r.b
	if b.key = rec.Key(); strings.HasPrefix(b.key, poolKey) || b.unpack(rec, &m.sets, m.stamp) != Intact {
		return
	}
	m.advanceTo(b, momentAt(max(r.now, b.at.Stamp), m.wallOffset))
	if !isOverflowKey(b.key) { // other limits have other overflow buckets
		b.adopt(r.limitsOf(b.key, b.set))
	}
	m.holds.attachPermits(b)
	for i, name := range b.set.limitNames[:b.set.numKeyLimits] {
		l := &b.set.limits[i]
		windowed := l.Algorithm.Traits().Calendar
		if j := stored.indexOf(name); windowed && j >= 0 && stored.keep(j) > 0 {
			continue
		}
		u := Usage{Key: b.key, LimitName: name, Used: l.Used(b.levels[i], b.at.Stamp), Limit: l.Burst}
		if windowed && u.Used > 0 {
			u.Start = l.Calendar().Start(b.at.Wall)
			u.End, _ = l.Calendar().NthStart(b.at.Wall, 1)
		}
		r.add(u)
	}
}

// limitsOf returns the limits that the catalog has for a key.
func (r *UsageReader) limitsOf(key string, fallback *limitSet) *limitSet {
	p := r.policy.ForKey(key)
	s, ok := r.decoded[p]
	if !ok {
		s, _ = decodeLimitSet(string(p.Encoded), r.m.format)
		r.decoded[p] = s
	}
	if s == nil || s.err.failed() {
		return fallback
	}
	return s
}

func (r *UsageReader) add(u Usage) {
	if isOverflowKey(u.Key) {
		u.Key, u.Limit = "", 0
	}
	if u.Used > 0 {
		u.Used = min(u.Used, algorithm.MaxBurst)
		r.rows = append(r.rows, u)
	}
}
