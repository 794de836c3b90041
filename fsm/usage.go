package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Usage is what a key has used of a limit. That is a row of the meter that follows it. Without a meter, it is what the
// level has used.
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

	// See [api.Usage]. What the others leave of Used is included, unless HasParts is false.
	FromCredits, Owed, Overage int64
	HasParts                   bool

	OtherPolicy string // set if the row is from one of [UsageQuery.Others]
}

// TimeOfDay returns the shard's time of day at a cluster time, in nanoseconds since 1970.
func (m *Machine) TimeOfDay(timestamp uint64) int64 {
	return store.MomentAt(timestamp, m.Stats().WallOffset).Wall
}

// UsageReader reads all usage of a policy, in any order. It changes nothing, and may run in any goroutine.
type UsageReader struct {
	m        *Machine
	query    UsageQuery
	others   map[string]*policy.Set // those of the query, by name
	policy   *policy.Set            // of the record that is being read
	now      uint64
	stripes  []table.Selection              // that remain
	decoded  map[*policy.Set]bucket.Edition // the catalog's limits
	b        bucket.Bucket
	rows     []Usage
	recorded int             // how many of rows are from the ledger; they come first
	current  map[rowName]int // see mergeLevel
}

// ReadUsage returns a reader of the usage as of the cluster time now, or later. p is the policy in the catalog. If key
// isn't "", the reader may skip other keys.
func (m *Machine) ReadUsage(p *policy.Set, key string, now uint64) *UsageReader {
	return m.ReadUsageFrom(UsageQuery{Set: p, Key: key}, now, 0)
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

func (r *UsageReader) readStripe(stripe table.Selection) []Usage {
	r.m.mu.RLock()
	defer r.m.mu.RUnlock()
	st := r.m.store
	r.rows = r.rows[:0]
	clear(r.current)
	wall := store.MomentAt(r.now, st.WallOffset).Wall
	r.m.ledger.Rows(stripe, wall, r.turnTo, func(row *ledger.Row) {
		if u := r.usageOf(row, wall); !row.IsBrief || row.Contains(wall) {
			r.add(u)
		}
	})
	r.recorded = len(r.rows)
	turnTo := func(s *bucket.Set, rec table.Record) bool {
		return r.turnTo(s.Policy, rec.Key()) && s.Pooled == (r.policy.PoolLimits > 0)
	}
	for s, rec := range st.Select(store.Buckets, stripe) {
		switch {
		case s.IsTally:
			r.readTally(rec.Key(), legacy.ReadTally(s, rec), wall)
		case turnTo(s, rec) && len(r.policy.Limits) > 0:
			r.readBucket(rec, s.AsRecorded())
		}
	}
	for s, rec := range st.Select(store.Parked, stripe) {
		if turnTo(s, rec) {
			r.readParked(rec.Key(), s)
		}
	}
	return r.rows
}

// turnTo sets r.policy for a record, and reports whether the query asks for that record.
func (r *UsageReader) turnTo(policy, key string) bool {
	r.policy = r.query.Set
	if policy != r.policy.Policy {
		r.policy = r.others[policy]
	}
	isOverflow := key == "" || store.IsOverflowKey(key)
	return r.policy != nil && (isOverflow || ContainsFold(key, r.query.Search))
}

// otherPolicy returns [Usage.OtherPolicy] for the record that is being read.
func (r *UsageReader) otherPolicy() string {
	if r.policy == r.query.Set {
		return ""
	}
	return r.policy.Policy
}

func (r *UsageReader) usageOf(row *ledger.Row, wall int64) Usage {
	u := Usage{
		Key: row.Key, LimitName: row.Meter, Used: row.Used, Limit: r.limitOf(row, wall),
		Start: row.Start, End: row.End, NextEnd: row.NextEnd,
		Unconfirmed: row.Unconfirmed, Stray: row.Pooled != (r.policy.PoolLimits > 0), Origin: row.Origin,
		FromCredits: row.FromCredits, Overage: row.Overage, HasParts: row.HasParts,
	}
	if row.IsBrief {
		u.NextEnd = 0
	}
	if row.HasParts {
		u.Owed = row.Owed + r.owedInWallet(row)
	}
	return u
}

// owedInWallet returns a row's part of its key's debt, once the allowances so far have paid.
func (r *UsageReader) owedInWallet(row *ledger.Row) int64 {
	if row.Key == "" || !r.m.ledger.HasWallets() {
		return 0
	}
	st, k := r.m.store, row.Account.Key(row.Key)
	w := r.m.ledger.Wallet(k)
	if w == nil || w.Debt() == 0 {
		return 0
	}
	debt := r.m.debtOf(k, w, r.policy, store.MomentAt(max(r.now, st.Timestamp), st.WallOffset))
	s := r.limitsOf(row.Key).Set
	hasCredits := s != nil && s.CreditLimit >= 0 && s.LimitOfMeter(row.Meter) == s.CreditLimit
	return w.OwedFor(row, hasCredits, max(0, w.Debt()-debt))
}

func (r *UsageReader) readTally(key string, t legacy.Tally, wall int64) {
	if r.turnTo(t.Policy, key) && wall < t.Until {
		r.add(Usage{Key: key, LimitName: t.LimitName, Used: t.Used, Limit: t.Limit, Start: t.Start, End: t.End, NextEnd: t.NextEnd})
	}
}

// readParked adds a parked level whose limit has returned, but whose bucket has yet to.
func (r *UsageReader) readParked(key string, parked *bucket.Set) {
	st, b, newest := r.m.store, &r.b, r.limitsOf(key)
	b.Key, b.Place = key, st.Find(parked, key, parked.BucketHashOf(key))
	if b.Place.Found || !newest.Set.HasLimitOf(parked, 0) {
		return
	}
	b.Init(newest, store.MomentAt(max(r.now, st.Timestamp), st.WallOffset))
	st.Unpark(b, nil)
	r.m.accounting.AttachCredits(b)
	r.addLevel(b.Set.IndexOf(parked.Names[0]), b.Set)
}

// limitOf returns the limit that a row shows. A current one follows the catalog, even if its key has no bucket that
// could switch.
func (r *UsageReader) limitOf(row *ledger.Row, wall int64) int64 {
	if row.Key == "" {
		return 0
	}
	if s := r.limitsOf(row.Key).Set; wall < row.End && s != nil && s.Records() {
		for i := range s.Meters {
			if s.Meters[i].Name == row.Meter {
				return s.Meters[i].Limit
			}
		}
	}
	return row.Limit
}

// readBucket adds the limits of a bucket whose usage is not recorded. stored is the set of its record.
func (r *UsageReader) readBucket(rec table.Record, stored *bucket.Set) {
	st, b := r.m.store, &r.b
	b.Key = rec.Key()
	var newest bucket.Edition
	if !store.IsOverflowKey(b.Key) { // other limits have other overflow buckets
		newest = r.limitsOf(b.Key)
	}
	if strings.HasPrefix(b.Key, bucket.PoolKey) || isAllRecorded(newest.Set, stored) {
		return
	}
	if st.Unpack(b, rec) != store.Intact {
		return
	}
	st.Advance(b, store.MomentAt(max(r.now, b.At.Timestamp), st.WallOffset))
	if newest.Set != nil {
		b.Place.Hash = b.Set.BucketHashOf(b.Key)
		st.Adopt(b, newest)
	}
	st.AttachPermits(b)
	r.m.accounting.AttachCredits(b)
	for i := range b.Set.KeyLimits {
		r.addLevel(i, stored)
	}
}

// addLevel adds limit i of r.b, unless its usage is recorded. stored is the set of its record.
func (r *UsageReader) addLevel(i int, stored *bucket.Set) {
	b, name := &r.b, r.b.Set.Names[i]
	if isRecorded(b.Set, i, stored) {
		return
	}
	if mt := b.Set.MeterOf(i); mt != nil {
		name = mt.Name
	}
	l := &b.Set.Limits[i]
	u := Usage{Key: b.Key, LimitName: name, Used: b.UsedOf(i), Limit: l.Burst, HasParts: formats.Postings.In(b.Set.Format)}
	if b.DrawsOnCredits(i) {
		u.FromCredits = b.Credits.Spent
		if u.HasParts {
			u.Owed = b.Credits.Debt
		}
	}
	if l.Algorithm.Traits().Calendar && u.Used > 0 {
		u.Start = l.Calendar().Start(b.At.Wall)
		u.End, _ = l.Calendar().NthStart(b.At.Wall, 1)
		if r.mergeLevel(&u, b.At.Wall) {
			return
		}
	}
	r.add(u)
}

// isRecorded reports whether the usage of limit i of s is in the ledger or a tally, for a bucket that is stored with
// another set. It isn't if the limit has only just got keep.
func isRecorded(s *bucket.Set, i int, stored *bucket.Set) bool {
	j := stored.IndexOf(s.Names[i])
	if mt := s.MeterOf(i); mt != nil {
		return j < 0 || stored.HasMeter(mt.Name) || stored.MeterOf(j) != nil
	}
	return s.Limits[i].Algorithm.Traits().Calendar && j >= 0 && stored.Keep(j) > 0
}

// isAllRecorded reports whether isRecorded is true for all limits of a key. s may be nil.
func isAllRecorded(s, stored *bucket.Set) bool {
	for i := 0; s != nil && i < s.KeyLimits; i++ {
		if !isRecorded(s, i, stored) {
			return false
		}
	}
	return s != nil
}

type rowName struct{ otherPolicy, key, limit string }

// mergeLevel handles a level whose key also has a current row of that name, because the limit had keep earlier in this
// window. Both count the same tokens, so the row gets the higher number. It reports whether there is such a row.
func (r *UsageReader) mergeLevel(u *Usage, wall int64) bool {
	if len(r.current) == 0 && r.recorded > 0 {
		r.current = map[rowName]int{{}: 0} // not empty, even if no row is current
		for i, row := range r.rows[:r.recorded] {
			isCurrent := row.Start <= wall && wall < row.End
			if isCurrent && row.Key != "" && !row.Stray {
				r.current[rowName{row.OtherPolicy, row.Key, row.LimitName}] = i
			}
		}
	}
	i, found := r.current[rowName{r.otherPolicy(), u.Key, u.LimitName}]
	if found {
		r.rows[i].Used, r.rows[i].Limit = max(r.rows[i].Used, min(u.Used, algorithm.MaxBurst)), u.Limit
	}
	return found
}

// limitsOf returns the limits that the catalog has for a key. The set is nil if there are none.
func (r *UsageReader) limitsOf(key string) bucket.Edition {
	p := r.policy.ForKey(key)
	e, ok := r.decoded[p]
	if !ok {
		e = r.m.validLimits(p)
		r.decoded[p] = e
	}
	return e
}

func (r *UsageReader) add(u Usage) {
	u.OtherPolicy = r.otherPolicy()
	if store.IsBaseline(u.Key) {
		u.Used = -u.Used
	}
	if store.IsOverflowKey(u.Key) {
		u.Key, u.Limit = "", 0
	}
	if !r.query.Parts && u.Key != "" {
		u.Used = max(0, u.Used)
	}
	if u.Used != 0 || u.Unconfirmed > 0 || r.query.Parts && u.Origin.WasSet() {
		u.Used = min(u.Used, algorithm.MaxBurst)
		r.rows = append(r.rows, u)
	}
}
