package fsm

// view unpacks a bucket into b, advanced to now and with the limits that apply; see [bucket]. If the bucket
// is missing or damaged, b starts fresh, and reason names the damage. view changes nothing in m.
func (m *Buckets) view(b *bucket, hash uint64, key string, s *set, now moment) (where place, reason ResetReason) {
	where = m.table.find(hash, s.keyspace, key, &m.sets)
	if where.found {
		reason = b.load(m.table.record(hash, where), &m.sets, m.stamp)
	}
	leases := len(m.holds.leaseCount) != 0
	if !where.found || reason != ResetNone {
		b.fresh(s, now)
		m.holds.countPermits(b, key)
		if leases {
			m.holds.countLeases(b, hash, key)
		}
	} else {
		if leases {
			m.advanceLeased(b, hash, key, now)
		} else {
			b.advance(now)
		}
		m.holds.countPermits(b, key)
		if b.set != s {
			b.adopt(s)
			m.holds.countPermits(b, key)
		}
	}
	if b.set.pooled && key != poolKey {
		var pool bucket
		m.view(&pool, b.set.poolHash(), poolKey, b.set, now)
		b.join(&pool)
	}
	return where, reason
}

// fetch is view for an operation that may change the bucket. It deletes an impossible one.
func (m *Buckets) fetch(b *bucket, hash uint64, key string, s *set) place {
	where, reason := m.view(b, hash, key, s, m.at)
	if reason != ResetNone {
		m.resets[reason]++
		m.table.drop(hash, where.loc, &m.sets)
		return place{}
	}
	return where
}

// store writes a changed bucket to where fetch found it.
func (m *Buckets) store(hash uint64, where place, key string, b *bucket) {
	m.storeKey(hash, where, key, b)
	if b.set.pooled {
		m.storePool(b)
	}
}

// storeKey does the same without the levels of the pool.
func (m *Buckets) storeKey(hash uint64, where place, key string, b *bucket) {
	if !where.found {
		m.newBuckets++
	}
	if b.set.concurrency {
		b.withoutPermits()
	}
	if !b.set.pooled {
		m.table.put(hash, where, key, b, &m.sets)
	} else {
		all := b.levels
		for i := b.set.keyLimits; i < len(b.set.limits); i++ {
			b.levels[i] = b.set.limits[i].fresh(b.at)
		}
		m.table.put(hash, where, key, b, &m.sets)
		b.levels = all
	}
	for i := range b.set.warnings {
		m.warn(&b.set.warnings[i], key, b)
	}
}
