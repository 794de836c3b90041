package fsm

import (
	"math"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Count is what one key has used of one limit.
type Count struct {
	Policy, Key, Limit string
	Used               int64
	WindowEnd          time.Time // zero unless the limit is a fixed window
}

// LeftOut says what [Buckets.Export] has not exported.
type LeftOut struct {
	Ended, Refilled, LimitGone    int // counts
	PolicyGone, Inline, Damaged   int // buckets
	Reservations, Permits, Leases int // that have not expired
	RequestIDs, Sessions          int
}

// Export advances the shard by the time for which it has been idle, and calls yield for each count above 0. The counts
// are those that a peek would see at the time now, under the limits in the catalog. It adds to left.
func (m *Buckets) Export(catalog *CatalogView, idle time.Duration, now time.Time, left *LeftOut, yield func(Count)) {
	m.last += uint64(idle)
	m.at = moment{m.last, now.UnixNano()}
	m.expireHolds(math.MaxInt) // this refunds the reservations that are cancelled when they expire
	left.RequestIDs += m.dedup.n
	left.Sessions += len(m.sessions.byID)
	for _, h := range m.holds.due {
		switch h.kind {
		case api.Reserve:
			left.Reservations++
		case api.Acquire:
			left.Permits++
		default:
			left.Leases++
		}
	}
	e := exporter{m: m, catalog: catalog, left: left, yield: yield, sets: map[string]*set{}}
	for i := range m.table.stripes {
		for _, p := range m.table.stripes[i].pages {
			for record := range p.records {
				e.export(record)
			}
		}
	}
}

type exporter struct {
	m       *Buckets
	catalog *CatalogView
	left    *LeftOut
	yield   func(Count)
	sets    map[string]*set // by their encoding
}

func (e *exporter) export(record []byte) {
	var b bucket
	if b.load(record, &e.m.sets, e.m.last) != ResetNone {
		e.left.Damaged++
		return
	}
	key, stored := string(recordKey(record)), b
	limits := e.currentSet(b.set.policy, key)
	switch {
	case strings.HasPrefix(b.set.policy, "inline:"):
		e.left.Inline++
		return
	case limits == nil:
		e.left.PolicyGone++
		return
	}
	e.m.advanceLeased(&b, b.set.bucketHash(api.Hash(key)), key, e.m.at)
	for i, l := range b.set.limits {
		switch j := limits.named(b.set.names[i]); {
		case l.isFresh(stored.lim[i]):
		case b.used(i) <= 0 && l.algorithm == api.TokenBucket:
			e.left.Refilled++
		case b.used(i) <= 0:
			e.left.Ended++
		case j < 0 || limits.limits[j].algorithm == api.Concurrency:
			e.left.LimitGone++
		}
	}
	b.adopt(limits)
	for i, l := range b.set.limits {
		c := Count{Policy: b.set.policy, Key: key, Limit: b.set.names[i], Used: b.used(i)}
		if c.Used <= 0 || l.algorithm == api.Concurrency {
			continue
		}
		if l.algorithm == api.FixedWindow {
			if end, ok := l.nth(int64(b.lim[i].frac), 1); ok {
				c.WindowEnd = time.Unix(0, end)
			}
		}
		e.yield(c)
	}
}

// currentSet returns the limits that the catalog has for a key, or nil.
func (e *exporter) currentSet(policy, key string) *set {
	resolved, ok := e.catalog.Policy(policy)
	if !ok {
		return nil
	}
	if resolved.Overrides != nil {
		if own := resolved.Overrides.Override(key); own != nil {
			resolved = own
		}
	}
	s := e.sets[string(resolved.Encoded)]
	if s == nil {
		var err error
		if s, err = newSet(string(resolved.Encoded)); err != nil {
			panic(err) // the catalog has just encoded it
		}
		// The new cluster gets this catalog's limits, even if the shard has seen a later edit.
		s.revision = math.MaxUint64
		e.sets[string(resolved.Encoded)] = s
	}
	return s
}

func (b *bucket) used(i int) int64 {
	l := &b.set.limits[i]
	if l.algorithm == api.SlidingWindow {
		return l.slidingUsed(b.lim[i], b.at.now)
	}
	return l.burst - b.lim[i].tokens
}

// RemoveOverrides advances the catalog by the time for which it has been idle. It removes the overrides that have
// expired by then, and returns how many. It also removes those for which unwanted returns true.
func (c *Catalog) RemoveOverrides(idle time.Duration, unwanted func(policy string, o api.Override) bool) (expired int) {
	c.last += uint64(idle)
	v := *c.View()
	v.expireOverrides(c.last)
	expired = c.View().overrides - v.overrides
	for name, p := range v.Policies { // deleteOverride changes a copy of this map
		for _, o := range p.exceptions().list() {
			if unwanted(name, o.doc) {
				v.deleteOverride(&DeleteOverride{Policy: name, Key: o.doc.Key}, c.last)
			}
		}
	}
	c.view.Store(&v)
	return expired
}
