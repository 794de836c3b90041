package policydoc

import (
	"cmp"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

const maxPlans = 256

// readPlans reads the plans of a policy with these limits. It returns nil if there are none.
func (c *checker) readPlans(n *yaml.Node, limits []api.Limit) map[string][]api.Limit {
	switch {
	case n.Kind != yaml.MappingNode:
		c.errorf(n, "plans", "must be a mapping such as {pro: [{name: month, rate: 50000}]}, not %s", kindOf(n))
		return nil
	case len(n.Content)/2 > maxPlans:
		c.errorf(n, "plans", "too many plans: %d; the maximum is %d", len(n.Content)/2, maxPlans)
		return nil
	case len(n.Content) == 0:
		return nil
	}
	plans := map[string][]api.Limit{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		path := joinPath("plans", clip(key.Value))
		if !c.checkPlain(key, "plans") || !c.checkPlain(value, path) {
			continue
		}
		if _, ok := plans[key.Value]; ok {
			c.errorf(key, path, "duplicate plan; remove one of them")
		}
		plans[c.readPlanName(key, path)] = c.readPlan(value, path, limits)
	}
	return plans
}

func (c *checker) readPlanName(n *yaml.Node, path string) string {
	switch {
	case n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null":
		c.errorf(n, path, "must be the name of a plan, not %s", kindOf(n))
	case !policy.IsNamePart(n.Value):
		c.errorf(n, path, "invalid name %s: %s", quote(n.Value), policy.NameRule)
	}
	return n.Value
}

// readPlan reads what a plan changes. The result is not nil, so that JSON has a list.
func (c *checker) readPlan(n *yaml.Node, path string, limits []api.Limit) []api.Limit {
	plan := []api.Limit{}
	if n.Kind != yaml.SequenceNode {
		c.errorf(n, path, "must be a list such as [{name: %s, rate: 50000}], or [] for the policy's own limits, not %s",
			limits[0].Name, kindOf(n))
		return plan
	}
	for i, v := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		fields, ok := c.readMapping(v, at, "{name: month, rate: 50000}", fieldsOfLimit(v))
		if !ok {
			continue
		}
		switch base := c.readBaseLimit(v, at, fields, limits); {
		case base == nil:
		case slices.ContainsFunc(plan, func(l api.Limit) bool { return l.Name == base.Name }):
			c.errorf(v, at+".name", "the plan changes limit %s twice; remove one", base.Name)
		default:
			plan = append(plan, c.readPlanLimit(v, at, fields, base))
		}
	}
	for _, base := range limits {
		onlyOverage := base.Overage && base.Rate == 0 && !base.Credits
		if onlyOverage && !slices.ContainsFunc(plan, func(l api.Limit) bool { return l.Name == base.Name }) {
			c.errorf(n, path, "a plan doesn't inherit overage, so limit %s would allow nothing; "+
				"give it a rate or overage: true in this plan", base.Name)
		}
	}
	return plan
}

// readBaseLimit returns the limit that an item of a plan changes, or nil. A policy's only limit needs no name.
func (c *checker) readBaseLimit(n *yaml.Node, path string, fields fieldMap, limits []api.Limit) *api.Limit {
	v := fields["name"]
	var names []string
	for i, l := range limits {
		if v == nil && len(limits) == 1 || v != nil && v.Value == l.Name {
			return &limits[i]
		}
		names = append(names, l.Name)
	}
	if c.require(n, path, fields, "name", "missing; say which limit differs: "+describe.Or(names)) != nil {
		c.errorf(v, path+".name", "a plan can only change the policy's limits, and %s is not one of them; use %s",
			quote(v.Value), describe.Or(names))
	}
	return nil
}

// readPlanLimit reads the numbers in which a plan differs from base.
func (c *checker) readPlanLimit(n *yaml.Node, path string, fields fieldMap, base *api.Limit) api.Limit {
	l, earlierErrs := api.Limit{Name: base.Name}, len(c.errs)
	numbers, allowed := map[string]*int64{"rate": &l.Rate, "burst": &l.Burst, "max": &l.Max}, []string{"rate"}
	if t := wire.TraitsOf(*base); t.Permits {
		allowed = []string{"max"}
	} else if t.Refills {
		allowed = []string{"rate", "burst"}
	}
	if v := fields["overage"]; v != nil {
		l.Overage = c.readPlanOverage(v, path+".overage", *base)
	}
	// A stored plan always has its rate, so that 0 means 0.
	if fields["overage"] != nil && fields["rate"] == nil {
		l.Rate = base.Rate
	}
	isRateZero := fields["rate"] != nil && isZero(fields["rate"])
	for _, name := range limitFields {
		switch v, at := fields[name], joinPath(path, name); {
		case v == nil || name == "name" || name == "overage":
		case !slices.Contains(allowed, name):
			c.errorf(v, at, "a plan can only change the %s of limit %s; remove this field", describe.And(allowed), l.Name)
		case name != "rate" || !isRateZero:
			*numbers[name], _ = c.readWholeNumber(v, at, api.MaxCost)
			if unlimited.MatchString(v.Value) {
				c.advise(unlimitedAdvice(base))
			}
		}
	}
	switch {
	case len(c.errs) > earlierErrs:
	case isRateZero && l.Burst != 0:
		c.errorf(fields["burst"], path+".burst", "a limit with rate 0 allows nothing, so it has no burst; remove this field")
	case l == api.Limit{Name: l.Name} && !isRateZero && !base.Credits: // the Go client omits a rate of 0
		c.errorf(n, path, "nothing differs from limit %s; add %s", l.Name, describe.Or(allowed))
	case base.Per > 0:
		c.checkSpeed(cmp.Or(fields["rate"], n), path+".rate", l.Rate, base.Per)
	}
	return l
}

// unlimitedAdvice says how a plan gets rid of base.
func unlimitedAdvice(base *api.Limit) string {
	high := int64(1e12)
	if base.Per > 0 {
		high = min(high, int64(base.Per)) // see checkSpeed
	}
	fields := fmt.Sprintf("rate: %d", high)
	if t := wire.TraitsOf(*base); t.Permits {
		fields = "max: 1000000"
	} else if t.Refills {
		fields += fmt.Sprintf(", burst: %d", high)
	}
	return "; for no limit, write more than anybody uses, as in {" + fields + "}. " +
		"The rate 0 denies every take, and a plan that leaves the limit out keeps the policy's"
}

// readPlanOverage reads whether a plan gives overage to base.
func (c *checker) readPlanOverage(n *yaml.Node, path string, base api.Limit) bool {
	if !c.readBool(n, path) {
		return false
	}
	base.Headroom = "" // it doesn't apply to the keys of this plan
	c.checkOverage(n, path, base, false)
	if base.Keep == 0 && wire.TraitsOf(base).Calendar {
		c.errorf(n, path, overageNeedsKeep, base.Name)
	}
	return true
}

// readThen reads the plan that follows an override with these fields.
func (c *checker) readThen(n *yaml.Node, above fieldMap) *api.Override {
	if above["plan"] == nil || above["ttl"] == nil && above["until"] == nil {
		c.errorf(n, "then", "this field only works with plan and ttl or until, as in {plan: pro, until: renewal, then: {plan: free}}")
		return nil
	}
	fields, ok := c.readMapping(n, "then", "{plan: free}", []string{"plan", "starts_on", "reason", "key"})
	if !ok {
		return nil
	}
	then := new(api.Override)
	if v := c.require(n, "then", fields, "plan", "missing; name the plan that follows, such as free"); v != nil {
		then.Plan = c.readPlanName(v, "then.plan")
	}
	if v := fields["starts_on"]; v != nil {
		then.StartsOn, _ = c.readWholeNumber(v, "then.starts_on", 31)
	}
	if v := fields["reason"]; v != nil {
		if then.Reason, ok = c.readText(v, "then.reason"); ok {
			c.addProblem(v, "then.reason", api.CheckNote("reason", then.Reason))
		}
	}
	if v, own := fields["key"], above["key"]; v != nil && v.Value != "" && (own == nil || own.Value != v.Value) { // Go writes ""
		c.errorf(v, "then.key", "the plan that follows is for the same key; remove this field")
	}
	return then
}

// readAssignment reads the fields of an override with a plan.
func (c *checker) readAssignment(fields fieldMap, o *api.Override) {
	for _, name := range []string{"limits", "action"} {
		if v := fields[name]; v != nil {
			c.errorf(v, name, "an override has plan or %s, not both; remove one", name)
		}
	}
	if v := fields["plan"]; v != nil {
		o.Plan = c.readPlanName(v, "plan")
	}
	if v := fields["starts_on"]; v != nil {
		o.StartsOn, _ = c.readWholeNumber(v, "starts_on", 31)
	}
}
