package check

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// "There are never more than max permits alive by cluster time; after an edit that
// lowers max there are no new ones until enough have ended." This file checks that twice: with the logs, and by the
// recorder's clock without them.

// slots returns how many permits are allowed, or 0 without a concurrency limit.
func (s *limitSet) slots() (least int64) {
	for i := range s.limits {
		if l := &s.limits[i]; l.algorithm == wire.Concurrency && (least == 0 || l.burst < least) {
			least = l.burst
		}
	}
	return least
}

// granted reports whether an operation got a new permit that counts.
func (op *Op) granted() bool {
	return op.Kind == Acquire && op.verdict() == allowed && !op.Answer.Shadowed && !op.Answer.Duplicate
}

// checkSlots counts the current permits at each new one in a shard's log.
func (c *checker) checkSlots(places []*place) {
	alive := map[bucketName]map[[16]byte]uint64{} // expiry by id
	for _, p := range places {
		name := cmp.Or(p.of, p.name())
		held := alive[name]
		var op *Op // the operation whose answer names p
		if p.owner >= 0 && c.h.Ops[p.owner].placed() {
			op = &c.h.Ops[p.owner]
		}
		switch {
		case p.verdict == wasReset:
			delete(alive, name)
		case p.op.kind == Release && p.verdict != failed:
			delete(held, p.op.hold)
		case p.verdict == renewed: // a renewal can also shorten the TTL
			expires := p.time + uint64(p.op.ttl)*1e6
			if was := held[p.op.hold]; was > p.time && (op != nil || expires < was) {
				held[p.op.hold] = expires
			}
		case op != nil && op.granted():
			set := c.numbersOf(p.op.set.policy, p.op.key, op.Answer.Revision)
			if p.op.set.revision == op.Answer.Revision {
				set = p.op.set
			}
			if set == nil || set.off {
				continue
			}
			if held == nil {
				held = map[[16]byte]uint64{}
				alive[name] = held
			}
			now := op.Answer.Commit.TimeNS
			for id, expires := range held {
				if expires <= now {
					delete(held, id)
				}
			}
			held[p.op.hold] = now + uint64(p.op.ttl)*1e6
			c.report.Slots++
			if n := int64(len(held)); n > set.slots() {
				c.report.add(OverAdmitted, "%s at %s makes %d permits, but the limits are %s", op.describe(p.owner), p, n, set)
			}
		}
	}
}

// tenure is the time in which a permit certainly exists: from its answer until it may have been released or expired.
type tenure struct {
	at       int // of the acquire
	from, to int64
	slots    int64 // the limit when it was granted
}

// checkTenures checks that there are never more permits at the same time than slots.
func (c *checker) checkTenures() {
	byName := map[bucketName][]*tenure{}
	byID := map[string]*tenure{}
	off := map[setKey]bool{}
	var names []bucketName
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if op.malformed() != "" || op.Outcome != Done || !op.granted() || op.overflowed() {
			continue
		}
		set := c.setAt(op.Policy, op.Key, op.Answer.Revision)
		key := setKey{op.Policy, op.Answer.Revision}
		if _, known := off[key]; !known {
			off[key] = c.off(key)
		}
		if set == nil || off[key] {
			continue
		}
		name := bucketName{op.Policy, op.Key}
		if byName[name] == nil {
			names = append(names, name)
		}
		t := &tenure{at: at, from: op.Return, to: c.until(op), slots: set.slots()}
		byName[name] = append(byName[name], t)
		byID[string(op.Answer.Hold)] = t
	}
	c.shorten(byName, byID)
	for _, name := range names {
		list := slices.DeleteFunc(byName[name], func(t *tenure) bool { return t.from >= t.to })
		slices.SortFunc(list, func(a, b *tenure) int { return cmp.Compare(a.from, b.from) })
		for i, last := range list { // the count rises only when a permit is granted
			n, most := int64(0), int64(0)
			for _, t := range list[:i+1] {
				if t.to > last.from {
					n, most = n+1, max(most, t.slots)
				}
			}
			if n > most {
				c.report.add(OverAdmitted, "when %s returned, there were %d permits, but only %d slots",
					c.h.Ops[last.at].describe(last.at), n, most)
			}
		}
	}
}

// until returns the earliest time at which a new or renewed permit can expire.
func (c *checker) until(op *Op) int64 {
	return op.Call + op.ttl()*1e6 - int64(c.in.Slack)
}

// shorten ends tenures when a permit may have been released or reset.
func (c *checker) shorten(byName map[bucketName][]*tenure, byID map[string]*tenure) {
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if op.Outcome == NotApplied || op.malformed() != "" {
			continue
		}
		switch op.Kind {
		case Renew: // it may shorten the TTL, and a delayed retry may undo later renewals
			if t := byID[string(op.Hold)]; t != nil {
				t.to = min(t.to, c.until(op))
			}
		case Release:
			if t := byID[string(op.Hold)]; t != nil {
				t.to = min(t.to, op.Call)
			}
		case Reset:
			for _, t := range byName[bucketName{op.Policy, op.Key}] {
				if op.Outcome != Done || op.Return >= c.h.Ops[t.at].Call {
					t.to = min(t.to, op.Call)
				}
			}
		}
	}
}

// off reports whether a policy may have been off at a revision, so that permits don't count.
func (c *checker) off(key setKey) bool {
	if doc := c.catalog.docs[key]; doc != nil && doc.Enforcement == "off" {
		return true
	}
	for _, s := range c.sets {
		if s.off && s.policy == key.policy && s.revision == key.revision {
			return true
		}
	}
	return false
}
