package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// bucketCopies holds a transaction's working copies of buckets and pools. The zero value is empty.
type bucketCopies struct {
	list   []*bucketCopy                // in the order of their first use; earlier transactions leave theirs in its capacity
	byName map[holds.Bucket]*bucketCopy // only those after the first wire.MaxBudgets, which are faster to search
	pools  map[string]*poolCopy         // by limitSet.keyspace
}

// bucketCopy is a bucket with the charges of the batch so far.
type bucketCopy struct {
	bucket
	before bucket    // without these charges
	spent  int64     // their sum
	pool   *poolCopy // nil if the policy has none

	// A new bucket is counted under these limits while the batch runs, so that a single batch can't exceed the key
	// and memory limits.
	countedUnder *limitSet
}

// poolCopy passes the levels of a pool from one take of the batch to the next.
type poolCopy struct {
	bucket
	spent int64
}

// load returns the copy of op's bucket, or of its overflow bucket, and creates it on first use.
func (cs *bucketCopies) load(m *Machine, op *operation) *bucketCopy {
	if c := cs.find(m, op.edition, op.Key); c != nil {
		return c
	}
	c := cs.next()
	m.loadBucket(&c.bucket, op.edition, op.Key, op.bucketHash)
	if m.needsOverflowBucket(&c.bucket) && m.blockedFor(op, c.set) == 0 {
		m.loadOverflow(&c.bucket, op)
		if shared := cs.find(m, op.edition, c.key); shared != nil {
			return shared
		}
	}
	if !c.place.Found {
		c.countedUnder = op.set
		m.countBucket(op.set, c.key, false, 1)
	}
	c.before = c.bucket
	if cs.list = append(cs.list, c); len(cs.list) > wire.MaxBudgets {
		if cs.byName == nil {
			cs.byName = map[holds.Bucket]*bucketCopy{}
		}
		cs.byName[op.set.nameOf(c.key)] = c
	}
	return c
}

// next returns the memory for another copy.
func (cs *bucketCopies) next() *bucketCopy {
	if spare := cs.list[len(cs.list):cap(cs.list)]; len(spare) > 0 && spare[0] != nil {
		return spare[0]
	}
	return new(bucketCopy)
}

// find returns the copy of a bucket, or nil if there is none yet. The copy adopts e if that is newer.
func (cs *bucketCopies) find(m *Machine, e edition, key string) *bucketCopy {
	c := cs.byName[e.set.nameOf(key)]
	for _, early := range cs.list[:min(len(cs.list), wire.MaxBudgets)] {
		if early.key == key && early.set.keyspace == e.set.keyspace {
			c = early
		}
	}
	if c != nil {
		m.adopt(&c.bucket, e)
		m.adopt(&c.before, e)
	}
	return c
}

// updateFromPool updates a copy with the current levels of its pool.
func (cs *bucketCopies) updateFromPool(c *bucketCopy) {
	if !c.set.pooled {
		return
	}
	if cs.pools == nil {
		cs.pools = map[string]*poolCopy{}
	}
	if cs.pools[c.set.keyspace] == nil {
		cs.pools[c.set.keyspace] = &poolCopy{bucket: c.bucket}
	}
	c.pool = cs.pools[c.set.keyspace]
	c.joinPool(&c.pool.bucket)
}

// storeEdits stores the buckets that have switched to new limits, without the batch's charges.
func (cs *bucketCopies) storeEdits(m *Machine) {
	for _, c := range cs.list {
		m.storeIfEdited(&c.before)
	}
}

// store writes the charged copies back to the table.
func (cs *bucketCopies) store(m *Machine) {
	for _, c := range cs.list {
		if c.spent > 0 {
			c.place = m.findRecord(c.set, c.key, c.place.Hash) // storing the others may have moved it
			m.storeKeyAndWarn(&c.bucket)
			m.tallyPrice(&c.bucket, uniformPrice(c.spent))
		}
	}
	for _, pool := range cs.pools { // order-free: they have different buckets
		if pool.spent > 0 {
			m.storePool(&pool.bucket)
		}
	}
}

// release empties cs, and frees the room that load reserved for new buckets. Storing a bucket counts it separately.
func (cs *bucketCopies) release(m *Machine) {
	for _, c := range cs.list {
		if c.countedUnder != nil {
			m.countBucket(c.countedUnder, c.key, false, -1)
		}
		c.key, c.before.key, c.spent, c.pool, c.countedUnder = "", "", 0, nil, nil
	}
	*cs = bucketCopies{list: cs.list[:0]}
}

// checkTotal returns an error if cost and the batch's earlier charges together exceed a burst.
func (c *bucketCopy) checkTotal(cost int64) opError {
	if c.pool != nil && c.pool.spent+cost > c.set.poolBurst {
		return errExceedsBurst(c.pool.spent+cost, c.set.poolBurst, c.set)
	}
	return uniformPrice(c.spent+cost).checkBurst(c.set, c.priority)
}

// withKey adds a take's key to its error from checkTotal, because the batch's other takes get that error too.
// The key is quoted as ASCII, because what counts as printable depends on the version of Go.
func (c *bucketCopy) withKey(e opError, key string) opError {
	if c.spent > 0 || c.pool != nil && c.pool.spent > 0 {
		return opErrorf(e.code, "key %+.100q: with the batch's earlier takes, %s", key, e.detail)
	}
	return opErrorf(e.code, "key %+.100q: %s", key, e.detail)
}

// addSpent records that c was charged.
func (c *bucketCopy) addSpent(cost int64) {
	c.spent += cost
	if c.pool != nil {
		c.pool.bucket = c.bucket
		c.pool.spent += cost
	}
}

// describeUncharged writes op's result for a denied batch: the waits include the batch's earlier takes, but the
// other values are those of b, from before the batch.
func (c *bucketCopy) describeUncharged(res *result, op *operation, b *bucket) {
	res.Status, res.edition, res.overflow = wire.StatusDenied, c.edition, isOverflowKey(c.key)
	maxWaitMS := op.MaxWaitMS
	if c.blockedFor > 0 { // as in bucket.take
		maxWaitMS = 0
	}
	c.describeDenialOfAnyCost(res, uniformPrice(op.Cost), maxWaitMS)
	res.Credits = b.credits.balance
	for i := range b.set.limits {
		res.Limits[i].Remaining = min(max(0, b.left(i)), api.MaxCost)
		res.Limits[i].ResetAfterUS = wire.CeilMicros(b.untilFresh(i))
	}
	if b.set.needsPermit {
		b.describePermits(res)
	}
}
