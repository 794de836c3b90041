package policydoc

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// readMerge reads the limits of an override with merge. Their values can only be checked by [Merge].
func (c *checker) readMerge(n *yaml.Node, fields fieldMap) (changes []map[string]any) {
	const example = "{name: burst, rate: 500}"
	for _, name := range []string{"plan", "action", "starts_on"} {
		if v := fields[name]; v != nil {
			c.errorf(v, name, "merge only changes limits; remove merge or %s", name)
		}
	}
	list := fields["limits"]
	if list == nil || list.Kind != yaml.SequenceNode || len(list.Content) == 0 || len(list.Content) > policy.MaxLimits {
		c.errorf(n, "limits", "merge needs a list of 1 to %d limits, such as [%s]", policy.MaxLimits, example)
		return nil
	}
	for i, item := range list.Content {
		at := fmt.Sprintf("limits[%d]", i)
		limit, ok := c.readMapping(item, at, example, limitFields)
		change := map[string]any{}
		for name, v := range limit {
			change[name] = asWritten(v)
		}
		if _, hasName := limit["name"]; ok && (len(limit) == 0 || hasName && len(limit) == 1) {
			c.errorf(item, at, "this changes nothing; add a field, as in %s", example)
		}
		changes = append(changes, change)
	}
	return changes
}

// asWritten returns a scalar as text, so that YAML's own rules for numbers don't apply. It returns nil for a mapping.
func asWritten(n *yaml.Node) any {
	switch {
	case n == nil || n.Kind == yaml.MappingNode || n.ShortTag() == "!!null":
		return nil
	case n.Kind != yaml.SequenceNode:
		return n.Value
	}
	list := []any{}
	for _, item := range n.Content {
		list = append(list, asWritten(item))
	}
	return list
}

// Merge returns the limits that result from the changes of a merge, for a key of p whose limits come from base. base is
// nil for the policy's limits. Errors are [api.InvalidPolicy] problems.
func Merge(p *api.Policy, base *api.Override, changes []map[string]any) ([]api.Limit, error) {
	limits := p.Limits
	if base != nil {
		limits = policy.LimitsOf(p, base)
	}
	var names []string
	var docs []map[string]any
	for _, l := range limits {
		if base == nil || base.Plan != "" { // the override inherits it, unless it has overage
			l.Headroom = ""
		}
		names, docs = append(names, l.Name), append(docs, fieldsOf(l))
	}
	changed := map[int]bool{}
	for _, change := range changes {
		name, _ := change["name"].(string)
		i := slices.Index(names, name)
		switch {
		case name == "" && len(names) == 1:
			i = 0
		case name == "":
			return nil, api.NewProblem(api.InvalidPolicy,
				"merge needs the name of each limit; use %s", describe.Or(names))
		case i < 0:
			return nil, api.NewProblem(api.InvalidPolicy,
				"merge only changes limits that the key has, and %s is not one of them; use %s",
				quote(name), describe.Or(names))
		}
		if changed[i] {
			return nil, api.NewProblem(api.InvalidPolicy, "the merge changes limit %s twice; remove one", names[i])
		}
		changed[i] = true
		maps.Copy(docs[i], change)
	}
	doc, _ := json.Marshal(map[string]any{"key": "any", "limits": docs}) // only strings and numbers
	merged, errs := (&checker{policy: func() *api.Policy { return p }, acceptsZeroed: true}).parseOverride(doc)
	if len(errs) > 0 { // its line and index are those of a document that the caller hasn't written
		field := errs[0].Path
		for i, name := range names {
			field = strings.Replace(field, fmt.Sprintf("limits[%d]", i), name, 1)
		}
		return nil, api.NewProblem(api.InvalidPolicy, "after the merge, %s: %s", field, errs[0].Message)
	}
	if merged.Action == api.ActionDeny {
		return nil, api.NewProblem(api.InvalidPolicy, "a limit of the key would have the rate 0, which in an override "+
			"denies all takes, because only a plan can close one limit; to keep it closed, add a plan with the new "+
			"numbers to the policy, and give the key that plan with a ttl")
	}
	return merged.Limits, nil
}

// fieldsOf returns a limit as someone would write it.
func fieldsOf(l api.Limit) map[string]any {
	var fields map[string]any
	text, _ := json.Marshal(l)        // only strings and numbers
	_ = yaml.Unmarshal(text, &fields) // unlike package json, it keeps whole numbers
	if l.Max == 0 {
		fields["rate"] = l.Rate // also 0
	}
	if l.Burst == l.Rate { // as in a plan, the default burst follows the rate
		delete(fields, "burst")
	}
	return fields
}
