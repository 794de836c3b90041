package fsm

import "github.com/rlstore/rlstore/fsm/algorithm"

// viewBucket unpacks a bucket into b, advanced to now and with the limits that apply; see [bucket]. If the bucket
// is missing or corrupt, b starts fresh. reason says what was corrupt. viewBucket changes nothing in m.
func (m *Machine) viewBucket(b *bucket, hash uint64, key string, s *limitSet,
	now algorithm.Moment) (where place, reason Corruption) {
	where = m.table.find(hash, s.keyspace, key, &m.sets)
	if where.found {
		reason = b.load(m.table.record(hash, where), &m.sets, m.stamp)
	}
	anyLeases := len(m.holds.leaseCount) != 0
	if !where.found || reason != Intact {
		b.init(s, now)
		m.holds.attachPermits(b, key)
		if anyLeases {
			m.holds.attachLeases(b, hash, key)
		}
	} else {
		if anyLeases {
			m.advanceLeased(b, hash, key, now)
		} else {
			b.advance(now)
		}
		m.holds.attachPermits(b, key)
		if b.set != s {
			b.adopt(s)
			m.holds.attachPermits(b, key)
		}
	}
	if b.set.pooled && key != poolKey {
		var pool bucket
		m.viewBucket(&pool, b.set.poolHash(), poolKey, b.set, now)
		b.joinPool(&pool)
	}
	return where, reason
}

// loadBucket is like viewBucket, but for an operation that may change the bucket. It deletes a corrupt record.
func (m *Machine) loadBucket(b *bucket, hash uint64, key string, s *limitSet) place {
	where, reason := m.viewBucket(b, hash, key, s, m.now)
	if reason != Intact {
		m.corrupt[reason]++
		m.table.drop(hash, where.loc, &m.sets)
		return place{}
	}
	return where
}

// store writes a changed bucket to where loadBucket found it.
func (m *Machine) store(hash uint64, where place, key string, b *bucket) {
	m.storeKey(hash, where, key, b)
	if b.set.pooled {
		m.storePool(b)
	}
}

// storeKey stores the key's own levels, but not the pool's, and emits any warnings that are due.
func (m *Machine) storeKey(hash uint64, where place, key string, b *bucket) {
	if !where.found {
		m.newBuckets++
	}
	if b.set.concurrency {
		b.clearPermits()
	}
	if !b.set.pooled {
		m.table.put(hash, where, key, b, &m.sets)
	} else {
		all := b.levels
		for i := b.set.keyLimits; i < len(b.set.limits); i++ {
			b.levels[i] = b.set.limits[i].Fresh(b.at)
		}
		m.table.put(hash, where, key, b, &m.sets)
		b.levels = all
	}
	for i := range b.set.warnings {
		m.warn(&b.set.warnings[i], key, b)
	}
}
