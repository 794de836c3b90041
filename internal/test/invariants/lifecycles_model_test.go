package invariants

import (
	"cmp"
	"maps"
	"slices"
)

// This is a model of docs/overrides.md. It shares no code with the catalog. Times are whole hours, and 0 is never.

// numbers is a limit. Windows have no burst.
type numbers struct {
	rate, burst int64
	overage     bool
	day         int64
}

// amendment is a change to one limit.
type amendment struct {
	rate, burst *int64
	overage     *bool
	day         int64
}

type boost struct {
	amendment
	end                 int
	cutsRate, cutsBurst map[bool]bool // by whether the caller is anonymous
}

// assigned is a plan or a trial.
type assigned struct {
	name, successor string
	day             int64
	end             int
	isFromFile      bool
}

type cover struct {
	action     string
	end        int
	isFromFile bool
}

// layers has the terms of one target.
type layers struct {
	plan, trial        assigned
	contract           map[string]amendment
	contractIsFromFile bool
	boosts             map[string]boost
	covers             []cover // the last one applies
	isBanned           bool
}

func (l *layers) hasBase() bool { return l.plan.name != "" || l.trial.name != "" }

// widerTargets lists each target with all that match its keys, the narrowest first.
var widerTargets = map[string][]string{
	"*":           {"*"},
	"a*":          {"a*", "*"},
	"ab*":         {"ab*", "a*", "*"},
	"ab":          {"ab", "ab*", "a*", "*"},
	"{t}*":        {"{t}*", "*"},
	"{t}k*":       {"{t}k*", "{t}*", "*"},
	"{t}k":        {"{t}k", "{t}k*", "{t}*", "*"},
	"10.0.0.0/8":  {"10.0.0.0/8", "*"},
	"10.1.0.0/16": {"10.1.0.0/16", "10.0.0.0/8", "*"},
	"10.1.1.1":    {"10.1.1.1", "10.1.0.0/16", "10.0.0.0/8", "*"},
}

// keyOfTarget has a key for which each target is the narrowest.
var keyOfTarget = map[string]string{
	"*": "z", "a*": "a", "ab*": "abc", "ab": "ab", "{t}*": "{t}", "{t}k*": "{t}k2", "{t}k": "{t}k",
	"10.0.0.0/8": "10.2.0.1", "10.1.0.0/16": "10.1.0.1", "10.1.1.1": "10.1.1.1",
}

var modelPlans = map[string]map[string]numbers{
	"free":    {},
	"starter": {"quota": {rate: 10_000}},
	"pro":     {"second": {rate: 200, burst: 200}, "quota": {rate: 50_000, overage: true}},
	"big":     {"second": {rate: 1000, burst: 3000}, "quota": {rate: 500_000}},
	"frozen":  {"second": {}},
}

type termsModel struct {
	own, anonymous map[string]numbers
	targets        map[string]*layers
}

func newTermsModel() *termsModel {
	m := &termsModel{
		own:       map[string]numbers{"second": {rate: 100, burst: 100}, "quota": {rate: 1000}},
		anonymous: map[string]numbers{"second": {rate: 5, burst: 5}},
		targets:   map[string]*layers{},
	}
	for target := range widerTargets {
		m.targets[target] = new(layers)
	}
	return m
}

// chain returns the layers that count for a target: a plan or a trial hides the wider ones.
func (m *termsModel) chain(target string) (chain []*layers) {
	for _, name := range widerTargets[target] {
		chain = append(chain, m.targets[name])
		if m.targets[name].hasBase() {
			break
		}
	}
	return chain
}

func (m *termsModel) access(target string) string {
	if slices.ContainsFunc(widerTargets[target], func(name string) bool { return m.targets[name].isBanned }) {
		return "deny"
	}
	action := m.ownAction(target)
	isTagged := slices.Contains(widerTargets[target], "{t}*")
	if action == "" && isTagged && m.targets["{t}*"].action() == "deny" {
		return "deny"
	}
	return action
}

func (l *layers) action() string {
	if len(l.covers) == 0 {
		return ""
	}
	return l.covers[len(l.covers)-1].action
}

// ownAction returns the action of the narrowest target with more than boosts.
func (m *termsModel) ownAction(target string) string {
	isBoosted := false
	for _, l := range m.chain(target) {
		if action := l.action(); action != "" {
			if action == "allow" && isBoosted {
				return ""
			}
			return action
		}
		if len(l.contract) > 0 {
			break
		}
		isBoosted = isBoosted || len(l.boosts) > 0
	}
	return ""
}

// limitsOn returns the limits of a plan, which are the same for anonymous callers, or the policy's for "".
func (m *termsModel) limitsOn(plan string, isAnonymous bool) map[string]numbers {
	if plan == "" && isAnonymous {
		return maps.Clone(m.anonymous)
	}
	limits := maps.Clone(m.own)
	maps.Copy(limits, modelPlans[plan])
	return limits
}

func (n numbers) amended(name string, a amendment) numbers {
	if a.rate != nil {
		if name == "second" && n.burst == n.rate {
			n.burst = *a.rate
		}
		n.rate = *a.rate
	}
	if a.burst != nil {
		n.burst = *a.burst
	}
	if a.overage != nil {
		n.overage = *a.overage
	}
	n.day = cmp.Or(a.day, n.day)
	return n.usable(name)
}

// usable returns n with a burst if, and only if, it is an open token bucket.
func (n numbers) usable(name string) numbers {
	n.burst = cmp.Or(n.burst, n.rate)
	if n.rate == 0 || name != "second" {
		n.burst = 0
	}
	return n
}

func (m *termsModel) limits(target string, isAnonymous bool) map[string]numbers {
	chain := m.chain(target)
	base := chain[len(chain)-1]
	limits := m.limitsOn(cmp.Or(base.trial.name, base.plan.name), isAnonymous)
	usual := m.limitsOn(base.plan.name, isAnonymous)
	for name, n := range limits {
		if name == "quota" {
			n.day = cmp.Or(base.trial.day, base.plan.day)
		}
		for _, l := range slices.Backward(chain) {
			next := n.amended(name, l.contract[name])
			if plain, isUsual := usual[name]; isUsual && base.trial.name != "" {
				next.rate = unlessTrialIsHigher(next.rate, plain.rate, n.rate)
				next.burst = unlessTrialIsHigher(next.burst, plain.burst, n.burst)
			}
			n = next.usable(name)

			b := l.boosts[name]
			next = n.amended(name, b.amendment)
			next.rate = boosted(n.rate, next.rate, b.cutsRate[isAnonymous])
			next.burst = boosted(n.burst, next.burst, b.cutsBurst[isAnonymous])
			n = next.usable(name)
		}
		limits[name] = n
	}
	return limits
}

func unlessTrialIsHigher(contract, plan, trial int64) int64 {
	if contract < plan {
		return contract
	}
	return max(contract, trial)
}

func boosted(before, boost int64, isCut bool) int64 {
	if isCut {
		return min(before, boost)
	}
	return max(before, boost)
}

// closesSecond reports whether any layer of a target, even a hidden one, closes the limit "second".
func (m *termsModel) closesSecond(target string) bool {
	l := m.targets[target]
	closes := func(a amendment) bool { return a.rate != nil && *a.rate == 0 }
	isFrozen := l.plan.name == "frozen" || l.trial.name == "frozen"
	return isFrozen || closes(l.contract["second"]) || closes(l.boosts["second"].amendment)
}

// day returns the billing day that a new plan of a target keeps.
func (m *termsModel) day(target string) int64 {
	for _, l := range m.chain(target) {
		if day := cmp.Or(l.contract["quota"].day, l.trial.day, l.plan.day); day != 0 {
			return day
		}
	}
	return 0
}

func (m *termsModel) putPlan(target string, plan assigned) {
	l := m.targets[target]
	if plan.day != 0 {
		l.forgetDay()
	}
	if plan.name == l.plan.name {
		if plan.day != 0 && l.trial.name != "" {
			l.trial.day = plan.day
		}
		plan.day = cmp.Or(plan.day, l.plan.day)
		l.plan, l.covers = plan, nil
		return
	}
	plan.day = cmp.Or(plan.day, m.day(target))
	if plan.name == "free" && plan.end == 0 {
		*l = layers{isBanned: l.isBanned}
	}
	l.endContract()
	l.plan, l.trial, l.covers = plan, assigned{}, nil
}

func (l *layers) forgetDay() {
	if quota, ok := l.contract["quota"]; ok {
		quota.day = 0
		l.contract["quota"] = quota
	}
	maps.DeleteFunc(l.contract, func(_ string, a amendment) bool { return a == amendment{} })
}

func (l *layers) endContract() { l.contract, l.contractIsFromFile = nil, false }

func (m *termsModel) putTrial(target, plan string, end int) {
	l := m.targets[target]
	l.trial, l.covers = assigned{name: plan, day: m.day(target), end: end}, nil
}

func (l *layers) putContract(name string, a amendment) {
	old := l.contract[name]
	if a.rate != nil && old.rate != nil && old.burst != nil && *old.burst == *old.rate {
		old.burst = a.rate // a burst that equals its rate follows it
	}
	if a.rate != nil && *a.rate == 0 {
		old.burst = nil
	}
	if l.contract == nil {
		l.contract = map[string]amendment{}
	}
	l.contract[name] = amendment{
		cmp.Or(a.rate, old.rate), cmp.Or(a.burst, old.burst), cmp.Or(a.overage, old.overage), cmp.Or(a.day, old.day),
	}
	l.contractIsFromFile, l.covers = false, nil
}

func (m *termsModel) putBoost(target, name string, a amendment, end int) {
	l := m.targets[target]
	delete(l.boosts, name)
	b := boost{a, end, map[bool]bool{}, map[bool]bool{}}
	for _, isAnonymous := range []bool{false, true} {
		before, exists := m.limits(target, isAnonymous)[name]
		after := before.amended(name, a)
		b.cutsRate[isAnonymous] = exists && a.rate != nil && (after.rate < before.rate || after.rate == 0)
		b.cutsBurst[isAnonymous] = after.burst < before.burst || a.burst == nil && b.cutsRate[isAnonymous]
	}
	if l.boosts == nil {
		l.boosts = map[string]boost{}
	}
	l.boosts[name] = b
}

func (l *layers) putAction(action string, end int) {
	l.uncover(func(c cover) bool { return end == 0 || c.end != 0 && c.action == action })
	l.covers = append(l.covers, cover{action: action, end: end})
}

func (l *layers) uncover(matches func(cover) bool) { l.covers = slices.DeleteFunc(l.covers, matches) }

// putFile stores a file's entry, which has one of plan, contract and action.
func (l *layers) putFile(plan string, contract map[string]amendment, action string) {
	if plan != "" && plan != l.plan.name {
		l.endContract()
	}
	l.dropFileLayer()
	switch {
	case plan != "":
		l.plan = assigned{name: plan, isFromFile: true}
	case contract != nil:
		l.contract, l.contractIsFromFile = contract, true
	default:
		l.uncover(func(c cover) bool { return c.end == 0 })
		l.covers = slices.Insert(l.covers, 0, cover{action: action, isFromFile: true})
	}
}

func (l *layers) remove(what string) {
	switch what {
	case "plan":
		*l = layers{isBanned: l.isBanned}
	case "trial":
		l.trial = assigned{}
	case "contract":
		l.endContract()
	case "boost":
		l.boosts = nil
	case "ban":
		l.isBanned = false
	case "file":
		if l.plan.isFromFile {
			l.endContract()
		}
		l.dropFileLayer()
	default:
		l.uncover(func(c cover) bool { return c.action == what })
	}
}

func (l *layers) dropFileLayer() {
	l.uncover(func(c cover) bool { return c.isFromFile })
	if l.plan.isFromFile {
		l.plan = assigned{}
	}
	if l.contractIsFromFile {
		l.endContract()
	}
}

// removeUnnamed reports whether the removal is unambiguous and finds something.
func (l *layers) removeUnnamed() bool {
	if top := len(l.covers) - 1; top >= 0 && l.covers[top].end != 0 {
		l.covers = l.covers[:top]
		return true
	}
	items := len(l.covers) + min(1, len(l.contract)) + min(1, len(l.boosts))
	for _, plan := range []string{l.plan.name, l.plan.successor, l.trial.name} {
		items += min(1, len(plan))
	}
	if items == 1 {
		l.remove("plan")
	}
	return items == 1
}

func (l *layers) expire(now int) {
	if l.plan.end == now {
		if l.plan.successor != l.plan.name {
			l.endContract()
		}
		l.plan = assigned{name: l.plan.successor, day: l.plan.day}
	}
	if l.trial.end == now {
		l.trial = assigned{}
	}
	maps.DeleteFunc(l.boosts, func(_ string, b boost) bool { return b.end == now })
	l.uncover(func(c cover) bool { return c.end == now })
}
