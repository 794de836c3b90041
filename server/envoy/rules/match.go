package rules

import (
	"errors"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
)

// Match is the rule that applies to a descriptor.
type Match struct {
	*Rule            // nil if there is none
	BucketKey string // identifies what is counted
	StatName  string // StatPath, with the request's values where the rules ask for them
}

// Match finds the rule for a descriptor. r is the root of a domain.
func (r *Rule) Match(d *common.RateLimitDescriptor) (Match, error) {
	path := make([]*Rule, 0, 8) // one rule per entry
	rule := r
	if own := d.GetLimit(); own != nil { // a limit in the request replaces the rules
		limit := &Limit{Unit: Unit(own.Unit).String(), Requests: own.RequestsPerUnit}
		if m := own.UnitMultiplier; m != nil {
			if m.Value == 0 {
				return Match{}, errors.New("unit_multiplier must be above 0")
			}
			limit.multiplier = m.Value
		}
		if err := limit.prepare(r.options); err != nil {
			return Match{}, err
		}
		rule = &Rule{StatPath: r.Path + ".other", Limits: []*Limit{limit}, DetailedMetric: true}
	}
	for _, e := range d.GetEntries() {
		if d.Limit == nil {
			rule = rule.findChild(e.Key, e.Value)
			if rule == nil {
				return Match{}, nil
			}
		}
		path = append(path, rule)
	}

	// Name the bucket and the stat after the domain and the entries.
	bucket := append(make([]string, 0, 8), escape(r.Path))
	stat := append(make([]string, 0, 8), r.Path)
	for i, e := range d.GetEntries() {
		value, shown := e.Value, path[i].Value
		if path[i].ShareThreshold {
			value = shown
		}
		if rule.DetailedMetric || path[i].ValueToMetric {
			shown = value
		}
		stat = append(stat, r.options.statPart(e.Key, shown))
		if rule.Policy == "" {
			value = escape(e.Key) + "=" + escape(value)
		} else if len(path) > 1 {
			value = escape(value)
		}
		bucket = append(bucket, value)
	}
	if rule.Policy != "" { // only the values, as other callers of the policy would send them
		bucket = bucket[1:]
	}
	return Match{Rule: rule, BucketKey: strings.Join(bucket, " "), StatName: strings.Join(stat, ".")}, nil
}

// escape encodes the separators in a bucket's name, so that a crafted value can't reach another bucket.
var escape = strings.NewReplacer("%", "%25", " ", "%20", "=", "%3D").Replace

// findChild returns the rule for an entry, or nil. An exact value wins over a pattern, and a pattern over a
// rule without a value.
func (r *Rule) findChild(key, value string) *Rule {
	if exact := r.children[entry{key, value}]; exact != nil && value != "" {
		return exact
	}
	for _, child := range r.patterns {
		if child.Key == key && child.pattern.MatchString(value) {
			return child
		}
	}
	return r.children[entry{key: key}]
}
