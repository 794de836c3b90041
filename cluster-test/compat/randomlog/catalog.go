package randomlog

import (
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// catalog has the policies of a log.
type catalog struct {
	revision uint64
	policies []*namedPolicy
	changes  []script.Change // since the last backup
}

// namedPolicy is all that has existed under one name.
type namedPolicy struct {
	doc         api.Policy
	deleted     bool
	needsRepair bool                     // see repairPolicies
	overrides   map[string]*api.Override // by key
	editions    []*edition               // the newest is the last
}

// edition is a policy at one revision.
type edition struct {
	set       *policy.Set
	overrides map[string]*policy.Set // by key
}

func (p *namedPolicy) newest() *edition { return p.editions[len(p.editions)-1] }

func (e *edition) forKey(key string) *policy.Set {
	if set := e.overrides[key]; set != nil {
		return set
	}
	return e.set
}

func (e *edition) encode() *script.Policy {
	encoded := &script.Policy{Set: e.set.Encoded, Overrides: map[string][]byte{}}
	for key, set := range e.overrides {
		encoded.Overrides[key] = set.Encoded
	}
	return encoded
}

// editionOf returns the edition that some node has. A few nodes lag behind.
func (g *generator) editionOf(p *namedPolicy) *edition {
	if g.uses(olderSets) {
		return pick(g, p.editions...)
	}
	return p.newest()
}

func (g *generator) createPolicies() {
	names := []string{mainTag, "second"}
	others := []string{"team/third", api.Anonymous(mainTag), wire.RedisPolicy, wire.AdHocPrefix + "0123abcd"}
	for _, name := range others {
		if g.oneIn(4) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		p := &namedPolicy{overrides: map[string]*api.Override{}, doc: g.randomPolicy(name)}
		g.policies = append(g.policies, p)
		g.resolve(p)
	}
}

func (g *generator) randomPolicy(name string) api.Policy {
	doc := policy.New(name)
	if g.uses(simplePolicies) {
		doc.Limits = []api.Limit{{Name: limitNames[0], Algorithm: api.AlgorithmTokenBucket, Per: g.period()}}
		g.chooseAmounts(&doc.Limits[0])
		return doc
	}
	doc.Limits = g.randomLimits(limitNames)
	if g.uses(credits) {
		doc.Limits = g.withCredits(doc.Limits)
	}
	g.choosePool(&doc)
	g.chooseZone(&doc)
	g.chooseSettings(&doc)
	return doc
}

func (g *generator) choosePool(doc *api.Policy) {
	doc.Pool = nil
	if g.uses(pools) {
		doc.Pool = g.randomLimits(poolNames)
	}
}

func (g *generator) chooseZone(doc *api.Policy) {
	doc.ZoneRules = nil
	if !g.uses(timeZones) {
		return
	}
	offset := pick[int64](g, 3600, -5*3600, 5*3600+1800)
	soon := (g.wall + g.unit*g.between(1, 20)) / second
	doc.ZoneRules = []api.ZoneShift{{0, offset}, {soon, offset + pick[int64](g, 3600, -3600)}, {soon + 30*day/second, offset}}
}

func (g *generator) chooseSettings(doc *api.Policy) {
	doc.Enforcement, doc.Mode, doc.MaxKeys, doc.BlockFor = api.EnforcementEnforce, api.ModeStrict, 0, nil
	switch {
	case g.uses(shadowPolicies):
		doc.Enforcement = api.EnforcementShadow
	case g.uses(offPolicies):
		doc.Enforcement = api.EnforcementOff
	}
	if g.uses(memoryModes) {
		doc.Mode = pick(g, api.ModeLeased, api.ModeSoft)
		doc.LeaseTTL = api.Duration(g.lifetimeMS() * millisecond)
		doc.SyncInterval = doc.LeaseTTL
	}
	if g.uses(maxKeys) {
		doc.MaxKeys = g.between(1, 4)
	}
	if g.uses(blocks) {
		for range g.between(1, 3) {
			doc.BlockFor = append(doc.BlockFor, api.Duration(g.lifetimeMS()*millisecond))
		}
	}
}

func (g *generator) editPolicy() {
	p := pick(g, g.policies...)
	doc := &p.doc
	switch change := g.IntN(16); {
	case change == 0:
		*doc = g.randomPolicy(doc.Name)
	case change == 1:
		g.choosePool(doc)
	case change == 2:
		g.chooseZone(doc)
	case change <= 4:
		g.chooseSettings(doc)
	case change <= 6 && g.uses(credits):
		doc.Limits = g.withCredits(doc.Limits)
	case change <= 9 && doc.Pool != nil:
		doc.Pool = g.edited(doc.Pool, poolNames)
	default:
		doc.Limits = g.edited(doc.Limits, limitNames)
	}
	p.deleted = false
	g.publish(p, nil)
}

func (g *generator) editOverride() {
	p, key := g.busyPolicy(), g.busyKey()
	o := &api.Override{Key: key}
	switch {
	case p.overrides[key] != nil && g.oneIn(2):
		p.overrides[key] = p.overrides[key].Then
		if p.overrides[key] == nil {
			delete(p.overrides, key)
		}
		g.publish(p, []string{key})
		return
	case g.uses(actions):
		o.Action = pick(g, api.ActionAllow, api.ActionDeny)
	case g.uses(plans):
		o.Plan, o.StartsOn = "pro", pick(g, 0, g.billingDay())
		l := pick(g, p.doc.Limits...)
		g.chooseAmounts(&l)
		if wire.TraitsOf(l).Calendar && g.uses(closedLimits) {
			l.Rate = 0
		}
		p.doc.Plans = map[string][]api.Limit{o.Plan: {l}}
	case g.oneIn(4):
		o.Limits = g.randomLimits(limitNames[g.IntN(2):])
	default:
		o.Limits = g.edited(p.doc.Limits, limitNames)
	}
	if g.uses(layers) { // it is temporary, and covers what the key had
		o.TTL, o.Then = api.Duration(hour), p.overrides[key]
	}
	p.overrides[key] = o
	g.publish(p, []string{key})
}

// repairPolicies soon replaces deleted policies and odd sets, because most operations with them only fail.
func (g *generator) repairPolicies() {
	for _, p := range g.policies {
		if p.needsRepair && g.oneIn(5) {
			p.deleted = false
			g.publish(p, nil)
		}
	}
}

func (g *generator) deletePolicy() {
	p := pick(g, g.policies...)
	p.deleted = true
	clear(p.overrides)
	g.publish(p, nil)
}

func (g *generator) purge() {
	name, _ := api.CutAnonymous(pick(g, g.policies...).doc.Name)
	revision := pick(g, g.revision, g.revision, g.Uint64N(g.revision))
	for _, s := range g.shards {
		g.apply(s, fsm.EncodePurge(g.timestamp(s), name, revision))
	}
}

// resolve adds the next edition of p.
func (g *generator) resolve(p *namedPolicy) {
	g.revision++
	p.doc.Revision = g.revision
	e := &edition{set: policy.Unknown(p.doc.Name), overrides: map[string]*policy.Set{}}
	p.editions = remember(p.editions, e, 4)
	p.needsRepair = p.deleted
	if p.deleted {
		return
	}
	perhapsOdd := func(s *policy.Set) *policy.Set {
		if !g.uses(oddSets) {
			return s
		}
		p.needsRepair = true
		return g.odd(s)
	}
	e.set = perhapsOdd(policy.Resolve(&p.doc))
	for _, key := range slices.Sorted(maps.Keys(p.overrides)) {
		set := policy.ResolveOverride(p.doc, p.overrides[key], g.format)
		if g.uses(planEnds) {
			set = g.endingSoon(set, policy.Resolve(&p.doc))
		}
		e.overrides[key] = perhapsOdd(set)
	}
}

// endingSoon returns a set like that of a plan with until, which next follows. Only strict sets can end by themselves.
func (g *generator) endingSoon(set, next *policy.Set) *policy.Set {
	if set.Mode != wire.ModeStrict || set.Promoted != nil || set.Action != 0 {
		return set
	}
	ending, following := set.LimitSet, next.LimitSet
	following.Revision = 0
	ending.Until, ending.Next = max(1, g.wall+g.unit*g.between(1, 20)), string(wire.AppendLimitSet(nil, &following))
	return policy.NewSet(ending)
}

// publish makes a change of p known. keys are those that it concerns, or nil for all.
func (g *generator) publish(p *namedPolicy, keys []string) {
	g.resolve(p)
	change := script.Change{At: g.wall, Policies: map[string]*script.Policy{}}
	for _, p := range g.policies {
		if !p.deleted {
			change.Policies[p.doc.Name] = p.newest().encode()
		}
	}
	if !g.oneIn(4) {
		name, _ := api.CutAnonymous(p.doc.Name)
		change.Edits = []policy.Edit{{Policy: name, Keys: keys}}
	}
	g.changes = remember(g.changes, change, 4)
	if g.uses(switches) {
		g.switchBuckets(change)
	}
}

// switchBuckets does what each leader does after a change of the catalog.
func (g *generator) switchBuckets(change script.Change) {
	for _, s := range g.shards {
		facts := g.play(script.Step{Action: script.Switches, Machine: s.machine, Changes: []script.Change{change}})
		for _, entry := range named(script.SwitchEntry, facts) {
			g.apply(s, header.Seal(slices.Clone(entry.Data), g.timestamp(s)))
		}
	}
}
