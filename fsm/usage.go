package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/policy"
)

// A key's usage of a limit is the current row of the meter that follows it. Without a meter, it is what the level has
// used.

// describeUsed adds what each limit has used to the answer to a peek. It changes nothing in m.
func (m *Machine) describeUsed(op *operation, b *bucket, res *result) {
	res.HasUsed = true
	m.holds.attachPermits(b) // storing an edit clears them
	used := b.used()
	for i := range res.Limits {
		res.Limits[i].Used = min(max(0, used[i]), algorithm.MaxBurst)
	}
	m.describeTallies(b, res)
	if b.set.meters == nil {
		return
	}
	k := m.accountOf(op, res.overflow)
	for i := range b.set.meters {
		if mt := &b.set.meters[i]; mt.limit >= 0 && k.Name != "" {
			res.Limits[mt.limit].Used = m.ledger.Used(k, mt.Name, b.at.Wall) + m.openingBalance(b, mt)
		}
	}
}

// Usage is what a key has used of a limit.
type Usage struct {
	Key, LimitName string // Key is "" for overflow, whose rows must be added up; some may be negative
	Used, Limit    int64

	// The window of a fixed_window limit, as times of day. Otherwise they are 0.
	Start, End int64
	// If the row comes from a limit with keep, NextEnd is when the following window ends. Otherwise, it is 0, and the
	// row is current.
	NextEnd int64

	Unconfirmed int64 // see [api.Usage]

	// Stray says that the row is from before a pool was added or removed. Another row may have the same key and window.
	Stray  bool
	Origin ledger.Origin // only for a row of the ledger

	FromCredits int64 // see [api.Usage]
}

// TimeOfDay returns the shard's time of day at a cluster time, in nanoseconds since 1970.
func (m *Machine) TimeOfDay(stamp uint64) int64 { return momentAt(stamp, m.Stats().WallOffset).Wall }

// UsageReader reads all usage of a policy, in any order. It changes nothing, and may run in any goroutine.
type UsageReader struct {
	// Parts asks for rows that must be added up with stray ones. Their Used may be 0 or negative.
	Parts bool

	m       *Machine
	policy  *policy.Set
	now     uint64
	stripes []int                   // that remain
	decoded map[*policy.Set]edition // the catalog's limits
	b       bucket
	rows    []Usage
	current map[rowName]int // see mergeLevel
}

// ReadUsage returns a reader of the usage as of the cluster time now, or later. p is the policy in the catalog. If key
// isn't "", the reader may skip other keys.
func (m *Machine) ReadUsage(p *policy.Set, key string, now uint64) *UsageReader {
	r := &UsageReader{m: m, policy: p, now: now, decoded: map[*policy.Set]edition{}}
	named := limitSet{nameHash: table.HashOfPolicy(p.Policy)}
	own, overflow := table.StripeOf(named.bucketHashOf(key)), table.StripeOf(named.bucketHashOf(overflowTally))
	m.mu.RLock()
	defer m.mu.RUnlock()
	hasOverflow := m.overflowBuckets > 0 || m.ledger.HasSharedRows()
	for stripe := range table.Stripes {
		if key == "" || hasOverflow || stripe == own || stripe == overflow {
			r.stripes = append(r.stripes, stripe)
		}
	}
	return r
}

// HasRows reports whether the ledger has usage of a policy from while it had a pool, or from while it had none.
func (m *Machine) HasRows(policy string, pooled bool) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.ledger.HasRows(ledger.Account{Policy: policy, Pooled: pooled})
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
	clear(r.current)
	wall, pooled := momentAt(r.now, r.m.wallOffset).Wall, r.policy.PoolLimits > 0
	r.m.ledger.Rows(r.policy.Policy, stripe, wall, func(row *ledger.Row) {
		r.add(Usage{
			row.Key, row.Meter, row.Used, r.limitOf(row, wall), row.Start, row.End, row.NextEnd,
			row.Unconfirmed, row.Pooled != pooled, row.Origin, row.FromCredits,
		})
	})
	recorded := len(r.rows)
	for rec := range r.m.table.Stripe(stripe).Records {
		switch s := r.m.sets.get(rec.SetID()); {
		case s == nil:
		case s.tally != nil:
			if t := s.tally; t.policy == r.policy.Policy && wall < t.until {
				r.add(Usage{rec.Key(), t.limitName, tokensOfTally(rec), t.limit, t.start, t.end, t.nextEnd, 0, false, 0, 0})
			}
		case s.policyName == r.policy.Policy && s.pooled == pooled && len(r.policy.Limits) > 0:
			r.readBucket(rec, s.current(), recorded)
		}
	}
	for rec := range r.m.parked.Stripe(stripe).Records {
		if s := r.m.sets.get(rec.SetID()); s != nil && s.policyName == r.policy.Policy && s.pooled == pooled {
			r.readParked(rec.Key(), s, recorded)
		}
	}
	return r.rows
}

// readParked adds a parked level whose limit has returned, but whose bucket has yet to.
func (r *UsageReader) readParked(key string, parked *limitSet, recorded int) {
	m, b, newest := r.m, &r.b, r.limitsOf(key)
	b.key, b.place = key, m.findRecord(parked, key, parked.bucketHashOf(key))
	if b.place.Found || !newest.set.hasLimitOf(parked, 0) {
		return
	}
	b.init(newest, momentAt(max(r.now, m.stamp), m.wallOffset))
	m.unpark(b, nil)
	m.attachCredits(b)
	r.addLevel(b.set.indexOf(parked.limitNames[0]), b.set, recorded)
}

// limitOf returns the limit that a row shows. A current one follows the catalog, even if its key has no bucket that
// could switch.
func (r *UsageReader) limitOf(row *ledger.Row, wall int64) int64 {
	if row.Key == "" {
		return 0
	}
	if s := r.limitsOf(row.Key).set; wall < row.End && s != nil && s.records() {
		for i := range s.meters {
			if s.meters[i].Name == row.Meter {
				return s.meters[i].Limit
			}
		}
	}
	return row.Limit
}

// readBucket adds the limits of a bucket whose usage is not recorded. stored is the set of its record. The first rows
// so far, up to recorded, are from the ledger.
func (r *UsageReader) readBucket(rec table.Record, stored *limitSet, recorded int) {
	m, b := r.m, &r.b
	b.key = rec.Key()
	newest := r.limitsOf(b.key)
	isOverflow := isOverflowKey(b.key) // other limits have other overflow buckets
	if strings.HasPrefix(b.key, poolKey) || !isOverflow && newest.set.isAllRecorded(stored) ||
		b.unpack(rec, &m.sets, m.stamp) != Intact {
		return
	}
	m.advanceTo(b, momentAt(max(r.now, b.at.Stamp), m.wallOffset))
	if !isOverflow && newest.set != nil {
		b.place.Hash = b.set.bucketHashOf(b.key)
		m.adopt(b, newest)
	}
	m.holds.attachPermits(b)
	m.attachCredits(b)
	for i := range b.set.numKeyLimits {
		r.addLevel(i, stored, recorded)
	}
}

// addLevel adds limit i of r.b, unless its usage is recorded. The arguments are those of readBucket.
func (r *UsageReader) addLevel(i int, stored *limitSet, recorded int) {
	b, name := &r.b, r.b.set.limitNames[i]
	if b.set.isRecorded(i, stored) {
		return
	}
	if mt := b.set.meterOf(i); mt != nil {
		name = mt.Name
	}
	l := &b.set.limits[i]
	u := Usage{Key: b.key, LimitName: name, Used: b.usedOf(i), Limit: l.Burst}
	if b.drawsOnCredits(i) {
		u.FromCredits = b.credits.spent
	}
	if l.Algorithm.Traits().Calendar && u.Used > 0 {
		u.Start = l.Calendar().Start(b.at.Wall)
		u.End, _ = l.Calendar().NthStart(b.at.Wall, 1)
		if r.mergeLevel(&u, recorded, b.at.Wall) {
			return
		}
	}
	r.add(u)
}

// isRecorded reports whether the usage of limit i is in the ledger or a tally, for a bucket that is stored with
// another set. It isn't if the limit has only just got keep.
func (s *limitSet) isRecorded(i int, stored *limitSet) bool {
	j := stored.indexOf(s.limitNames[i])
	if mt := s.meterOf(i); mt != nil {
		return j < 0 || stored.hasMeter(mt.Name) || stored.meterOf(j) != nil
	}
	return s.limits[i].Algorithm.Traits().Calendar && j >= 0 && stored.keep(j) > 0
}

// isAllRecorded reports whether isRecorded is true for all limits of a key. s may be nil.
func (s *limitSet) isAllRecorded(stored *limitSet) bool {
	for i := 0; s != nil && i < s.numKeyLimits; i++ {
		if !s.isRecorded(i, stored) {
			return false
		}
	}
	return s != nil
}

type rowName struct{ key, limit string }

// mergeLevel handles a level whose key also has a current row of that name, because the limit had keep earlier in this
// window. Both count the same tokens, so the row gets the higher number. It reports whether there is such a row.
func (r *UsageReader) mergeLevel(u *Usage, recorded int, wall int64) bool {
	if len(r.current) == 0 && recorded > 0 {
		r.current = map[rowName]int{{}: 0} // not empty, even if no row is current
		for i, row := range r.rows[:recorded] {
			if row.Start <= wall && wall < row.End && row.Key != "" && !row.Stray {
				r.current[rowName{row.Key, row.LimitName}] = i
			}
		}
	}
	i, found := r.current[rowName{u.Key, u.LimitName}]
	if found {
		r.rows[i].Used, r.rows[i].Limit = max(r.rows[i].Used, min(u.Used, algorithm.MaxBurst)), u.Limit
	}
	return found
}

// limitsOf returns the limits that the catalog has for a key. The set is nil if there are none.
func (r *UsageReader) limitsOf(key string) edition {
	p := r.policy.ForKey(key)
	e, ok := r.decoded[p]
	if !ok {
		if e, _ = decodeEdition(p.Encoded, r.m.format); e.set != nil && e.set.err.failed() {
			e.set = nil
		}
		r.decoded[p] = e
	}
	return e
}

func (r *UsageReader) add(u Usage) {
	if isBaseline(u.Key) {
		u.Used = -u.Used
	}
	if isOverflowKey(u.Key) {
		u.Key, u.Limit = "", 0
	}
	if !r.Parts && u.Key != "" {
		u.Used = max(0, u.Used)
	}
	if u.Used != 0 || u.Unconfirmed > 0 || r.Parts && u.Origin.WasSet() {
		u.Used = min(u.Used, algorithm.MaxBurst)
		r.rows = append(r.rows, u)
	}
}
