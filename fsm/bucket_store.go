package fsm

// viewBucket unpacks a bucket into b, advanced to now and with the limits that apply; see [bucket.adopt]. hash is
// the bucketHashOf the key. If the bucket is missing or corrupt, b starts fresh. viewBucket changes nothing in m.
func (m *Machine) viewBucket(b *bucket, e edition, key string, hash uint64) (reason Corruption) {
	e = e.current()
	b.key, b.place, b.edit, b.metersEdited, b.revived = key, m.findRecord(e.set, key, hash), unedited, false, false
	if b.place.Found {
		reason = b.unpack(m.table.Get(b.place), &m.sets, m.stamp)
	}
	if b.place.Found && reason == Intact {
		m.advanceThroughExpiries(b)
	} else {
		b.init(e, m.moment())
		if b.revived = m.unpark(b, nil); b.revived {
			b.edit = renumbered
		}
		m.holds.attachLeasesAndClamp(b)
	}
	m.holds.attachPermits(b)
	if b.edition != e {
		m.adopt(b, e)
		m.holds.attachPermits(b)
	}
	if b.set.pooled && key != poolKey {
		var pool bucket
		m.viewBucket(&pool, b.edition, poolKey, b.set.poolHash())
		b.joinPool(&pool)
		b.edit = max(b.edit, pool.edit)
	}
	m.attachCredits(b)
	return reason
}

// loadBucket is like viewBucket, but for an operation that may change the bucket. It deletes a corrupt record.
func (m *Machine) loadBucket(b *bucket, e edition, key string, hash uint64) {
	if reason := m.viewBucket(b, e, key, hash); reason != Intact {
		m.counters.Corrupt[reason]++
		m.deleteRecord(b)
	}
}

// storeBucket writes a changed bucket to where loadBucket found it.
func (m *Machine) storeBucket(b *bucket) {
	m.storeKeyAndWarn(b)
	b.edit = unedited
	if b.set.pooled {
		m.storePool(b)
	}
}

// storeIfEdited stores a bucket that has switched to new limits but is otherwise unchanged. Without this, an empty
// bucket would keep refilling at its old rate, while denials report a wait based on the new rate.
// Format 1 has that bug.
func (m *Machine) storeIfEdited(b *bucket) {
	if b.edit == unedited || b.set.off || m.format < 2 {
		return
	}
	b.place = m.findRecord(b.set, b.key, b.place.Hash) // an atomic batch may have moved it
	if b.place.Found || b.revived {
		m.storeKeyAndWarn(b)
	}
	if b.set.pooled {
		m.storePool(b)
	}
}

// storeKeyAndWarn stores the key's own levels, and emits any warnings that are due.
func (m *Machine) storeKeyAndWarn(b *bucket) {
	m.followMeters(b)
	if b.credits.open {
		m.payCredits(b, b.at.Wall)
	}
	if b.edit != unedited || !b.place.Found {
		m.park(b)
	}
	if !b.place.Found {
		m.effects.newBuckets++
	}
	if b.set.needsPermit {
		b.clearPermits()
	}
	if !b.set.pooled {
		m.putRecord(b)
	} else {
		all := b.levels
		for i := b.set.numKeyLimits; i < len(b.set.limits); i++ {
			b.levels[i] = b.set.limits[i].Fresh(b.at)
		}
		m.putRecord(b)
		b.levels = all
	}
	if b.set.warnings != nil {
		m.warnIfReached(b, 0)
	}
}
