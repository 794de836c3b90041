package policycmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// fieldChange is a field whose value would change. A missing value is null.
type fieldChange struct {
	Path string `json:"path"`
	Old  any    `json:"old"`
	New  any    `json:"new"`
}

// changedFields lists the fields that differ. It matches limits by name, as buckets do.
func changedFields(old, new api.Policy) []fieldChange {
	old.Revision, new.Revision = 0, 0
	return compareFields(flattenPolicy(old), flattenPolicy(new))
}

// changedOverrideFields has one entry for an override that is created or removed, or else one for each changed field.
func changedOverrideFields(c warnings.Change) []fieldChange {
	path := fmt.Sprintf("overrides[%s]", c.ID)
	if c.ID.Action == api.ActionBan {
		path = fmt.Sprintf("bans[%s]", c.ID)
	}
	switch {
	case c.Old == nil:
		return []fieldChange{{Path: path, New: describe.Override(c.New)}}
	case c.New == nil:
		return []fieldChange{{Path: path, Old: describe.Override(c.Old)}}
	}
	flat := func(o *api.Override) map[string]any {
		fields := map[string]any{}
		flatten(fields, path+".", toMap(asInFile(o)))
		if overrides.IsTemporary(o) {
			fields[path+".ttl"] = describe.DurationMS(o.ExpiresInMS)
		}
		if o.Then != nil {
			fields[path+".then"] = describeLayers(o.Then)
		}
		return fields
	}
	if changes := compareFields(flat(c.Old), flat(c.New)); len(changes) > 0 {
		return changes
	}
	return []fieldChange{{Path: path + ".from_file", Old: false, New: true}}
}

// limitOrder is the names of a list of limits. Responses list the limits in that order.
type limitOrder []string

func (o limitOrder) String() string { return strings.Join(o, ", ") }

// isReordered reports whether two lists have the same limits in a different order.
func isReordered(a, b limitOrder) bool {
	return !slices.Equal(a, b) && slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func compareFields(before, after map[string]any) []fieldChange {
	all := maps.Clone(before)
	maps.Copy(all, after)
	list := []fieldChange{}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		oldOrder, _ := before[path].(limitOrder)
		newOrder, _ := after[path].(limitOrder)
		differs := isReordered(oldOrder, newOrder) // a limit that is added or removed shows in its fields
		if oldOrder == nil && newOrder == nil {
			differs = before[path] != after[path]
		}
		if differs {
			list = append(list, fieldChange{path, before[path], after[path]})
		}
	}
	return list
}

// flattenPolicy flattens a policy: its keys are like "limits[burst].rate". A policy without limits does
// not exist, so it has no fields.
func flattenPolicy(p api.Policy) map[string]any {
	flat := map[string]any{}
	if p.Limits == nil {
		return flat
	}
	doc := toMap(p)
	delete(doc, "name")
	delete(doc, "time_zone_rules") // the server adds them
	flatten(flat, "", doc)
	showZeroRates := func(path string, limits []api.Limit) { // JSON omits them
		for _, l := range limits {
			if l.Rate == 0 && l.Burst == 0 && l.Max == 0 {
				flat[fmt.Sprintf("%s[%s].rate", path, l.Name)] = json.Number("0")
			}
		}
	}
	showZeroRates("limits", p.Limits)
	for name, limits := range p.Plans {
		showZeroRates("plans."+name, limits)
	}
	return flat
}

// toMap returns the fields that a policy or an override has in JSON.
func toMap(v any) (doc map[string]any) {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // it holds only strings and numbers
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&doc); err != nil {
		panic(err)
	}
	return doc
}

// flatten adds the fields of doc to flat. prefix is the path of doc, with a trailing dot.
func flatten(flat map[string]any, prefix string, doc map[string]any) {
	for field, v := range doc {
		field = prefix + field
		switch v := v.(type) {
		case map[string]any:
			flatten(flat, field+".", v)
		case []any:
			if len(v) == 0 { // a plan with the policy's own limits
				flat[field] = "[]"
				continue
			}
			if _, ok := v[0].(map[string]any); !ok {
				flat[field] = fmt.Sprintf("%q", v)
				continue
			}
			var order limitOrder
			for _, l := range v {
				limit := l.(map[string]any)
				name := limit["name"]
				delete(limit, "name")
				flatten(flat, fmt.Sprintf("%s[%v].", field, name), limit)
				order = append(order, fmt.Sprint(name))
			}
			flat[field] = order
		default:
			flat[field] = v
		}
	}
}
