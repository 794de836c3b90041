package activity

import (
	"maps"
	"strings"
)

// sharedKeys is how many keys of each kind the policies keep together when room is short, in addition to one for each
// policy.
const sharedKeys = 4096

// smallMap is how many entries fit in the smallest Go map.
const smallMap = 8

// policySketches has a sketch of keys for each policy, because the counts of two policies can't be compared: one may
// count requests, and another millionths of a dollar. The zero value is empty.
//
// Each sketch grows freely until they hold [policySketches.capacity] keys together. Then those that are above their
// share shrink. Namespaces get equal shares, so a team gains nothing by creating policies.
type policySketches struct {
	byName     map[string]*policySketch
	all        []*policySketch // is only appended to
	namespaces map[string]*int // how many policies each has
	keys       int             // in all sketches
	next       int             // index in all of the next sketch to shrink
}

type policySketch struct {
	sketch
	policy      string
	inNamespace *int // how many policies its namespace has
}

// capacity is twice the sum of all shares, for the two kinds that keys have. So one round of shrinking makes room for
// many keys. It is about 16,000 keys for a few policies, and 56,000 for 10,000 policies.
func (p *policySketches) capacity() int { return 2 * 2 * (sharedKeys + len(p.all)) }

// add adds to a key's counts. It doesn't retain the strings.
func (p *policySketches) add(policy, key string, n counts) {
	s := p.byName[policy]
	if s == nil {
		s = p.addPolicy(strings.Clone(policy))
	}
	before := len(s.counters)
	s.add(sketchKey{key}, n)
	p.keys += len(s.counters) - before
	for p.keys > p.capacity() {
		p.shrinkNext()
	}
}

func (p *policySketches) addPolicy(policy string) *policySketch {
	if p.byName == nil {
		p.byName, p.namespaces = map[string]*policySketch{}, map[string]*int{}
	}
	namespace := policy[:strings.IndexByte(policy, '/')+1] // "" if it has none
	if p.namespaces[namespace] == nil {
		p.namespaces[namespace] = new(int)
	}
	s := &policySketch{policy: policy, inNamespace: p.namespaces[namespace]}
	*s.inNamespace++
	p.byName[policy], p.all = s, append(p.all, s)
	return s
}

// shrinkNext shrinks the next sketch by at least half, but not below its share. Takes wait for this, so it handles
// only one sketch.
func (p *policySketches) shrinkNext() {
	s := p.all[p.next]
	p.next = (p.next + 1) % len(p.all)
	share := 1 + sharedKeys/len(p.namespaces) / *s.inNamespace
	if before := len(s.counters); before > 2*share {
		s.evict(max(share, before/4))
		if before > smallMap {
			s.counters = maps.Collect(maps.All(s.counters)) // a map never gives memory back
		}
		p.keys -= before - len(s.counters)
	}
}
