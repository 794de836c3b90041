package policydoc

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
	"github.com/rlstore/rlstore/internal/text/yamltext"
)

// Bounds of an override's time to live.
const (
	minOverrideTTL = api.Duration(time.Second)
	maxOverrideTTL = year
)

// overrideFields are the fields that a document may have. Those after then are ignored, because responses have them or
// they no longer matter. expires_in_ms is rejected instead: ignoring it would make a temporary override permanent.
var overrideFields = []string{
	"key", "network", "limits", "plan", "starts_on", "from_file", "action", "reason", "ttl", "until", "then", "merge",
	"expires_in_ms", "author", "at", "revision", "replaced", "kind",
}

// OverridesOf parses the overrides of the policy that it returns, which may be nil. It is called only for an override
// with limits, which inherit their names and algorithms.
type OverridesOf func() *api.Policy

func (of OverridesOf) get() *api.Policy {
	if of == nil {
		return nil
	}
	return of()
}

// ParseOverride is [OverridesOf.Parse] for an unknown policy.
func ParseOverride(doc []byte) (api.Override, []api.FieldError) { return OverridesOf(nil).Parse(doc) }

// Parse reads one override in YAML or JSON. It returns the normalized override,
// without the fields that the server sets, or all errors.
func (of OverridesOf) Parse(doc []byte) (api.Override, []api.FieldError) {
	return (&checker{policy: of}).parseOverride(doc)
}

func (c *checker) parseOverride(doc []byte) (api.Override, []api.FieldError) {
	var o api.Override
	c.readSingle(doc, "override", func(n *yaml.Node) { o = c.readOverride(n) })
	if len(c.errs) > 0 {
		return api.Override{}, c.errors()
	}
	return o, nil
}

// ParseEach reads a file of overrides of one policy, in a list or separated by "---", and passes each to visit. If it
// returns errors, the caller must discard them all.
func (of OverridesOf) ParseEach(file []byte, visit func(api.Override)) []api.FieldError {
	c := checker{acceptsLists: true, policy: of}
	c.readFile(file, "key", func(n *yaml.Node) string {
		o := c.readOverride(n)
		if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!str" { // that is how YAML reads a table
			c.advise(`. If this is CSV, drop its header and write each row as: - {key: "acme", plan: pro}`)
		}
		visit(o)
		if o.Action == api.ActionBan { // it may stand beside an override of the same key
			return o.ID().String() + " (ban)"
		}
		return o.ID().String()
	})
	if len(c.errs) > 0 {
		return c.errors()
	}
	return nil
}

// ParseList reads the elements of a JSON list of overrides. path is the list's name in errors. It returns
// all overrides or all errors.
func (of OverridesOf) ParseList(path string, docs []json.RawMessage) ([]api.Override, []api.FieldError) {
	var c checker
	list := make([]api.Override, len(docs))
	for i, doc := range docs {
		one := checker{policy: of}
		if n := yamltext.ParseJSON(doc); n != nil && len(doc) <= maxDocumentBytes {
			if list[i] = one.readOverride(n); len(one.errs) == 0 {
				continue
			}
		}
		var errs []api.FieldError
		list[i], errs = of.Parse(doc) // it is slower, but finds the causes of errors
		for _, e := range errs {      // their lines count from the start of the element, so they would mislead
			c.errorf(nil, strings.TrimSuffix(fmt.Sprintf("%s[%d].%s", path, i, e.Path), "."), "%s", e.Message)
		}
	}
	if len(c.errs) > 0 {
		return nil, c.errors()
	}
	return list, nil
}

func (c *checker) readOverride(n *yaml.Node) (o api.Override) {
	fields, ok := c.readMapping(n, "", "{key: vip:*, limits: [{rate: 100, per: 1s}]}", overrideFields)
	if !ok {
		return o
	}
	o.Key, o.Network = c.readOverrideID(n, fields)
	if _, ok := fields["plan"]; ok {
		c.readAssignment(fields, &o)
	} else {
		o.Limits, o.Action = c.readOverrideEffect(n, fields, o.ID())
		if v := fields["starts_on"]; v != nil {
			c.errorf(v, "starts_on", "this field only works with plan; without one, put it into a limit with per: month")
		}
	}
	if v := fields["reason"]; v != nil {
		if o.Reason, ok = c.readText(v, "reason"); ok {
			c.addProblem(v, "reason", api.CheckNote("reason", o.Reason))
		}
	}
	if v := fields["ttl"]; v != nil {
		o.TTL, _ = c.readDuration(v, "ttl", minOverrideTTL, maxOverrideTTL)
	}
	if v := fields["until"]; v != nil && (o.TTL == 0 || fields["revision"] == nil) { // otherwise, it is from a response
		o.Until = c.readUntil(v, fields)
	}
	if v := fields["then"]; v != nil && findField(v, "revision") == nil { // otherwise, it is from a response
		o.Then = c.readThen(v, fields)
	}
	if v := fields["from_file"]; v != nil {
		o.FromFile = c.readBool(v, "from_file") && (policy.IsPlanOrBan(&o) || !o.IsTemporary())
	}
	if v := fields["expires_in_ms"]; v != nil {
		c.errorf(v, "expires_in_ms", "only the server sets this field; use ttl, such as 720h")
	}
	return o
}

// readUntil checks the text of that field. Only a node knows which time it means.
func (c *checker) readUntil(n *yaml.Node, fields fieldMap) string {
	text := strings.TrimSpace(n.Value)
	if fields["ttl"] != nil {
		c.errorf(n, "until", "an override has ttl or until, not both; remove one")
	} else if _, err := humantime.Parse(text, time.UTC); err != nil && text != api.UntilRenewal {
		c.errorf(n, "until", "invalid time %s; %s", quote(text), human.Advice(err, "use renewal, or a time such as 2027-01-31T12:00:00Z"))
	}
	return text
}

// readOverrideID reads the key or the network.
func (c *checker) readOverrideID(n *yaml.Node, fields fieldMap) (key, network string) {
	if v, ok := fields["network"]; ok {
		if k := fields["key"]; k != nil && (k.Kind != yaml.ScalarNode || k.Value != "") { // responses have key: ""
			c.errorf(k, "key", "an override has a key or a network, not both; remove one")
		}
		return "", c.readNetwork(v)
	}
	v := c.require(n, "", fields, "key", "key is required; write a key, or a pattern such as vip:*, or set network")
	if v != nil {
		key = c.readKey(v, "key")
		if strings.Contains(strings.TrimSuffix(key, "*"), "*") {
			c.errorf(v, "key", "invalid pattern %s: * is only allowed at the end, as in vip:*", quote(key))
		}
	}
	return key, ""
}

// readNetwork returns the canonical form of the network in n. n is nil if it has been reported already.
func (c *checker) readNetwork(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	if n.Kind != yaml.ScalarNode {
		c.errorf(n, "network", "must be one network such as 10.0.0.0/8, not %s; write an override for each", kindOf(n))
		return ""
	}
	network, err := policy.ParseNetwork(strings.TrimSpace(n.Value))
	c.addProblem(n, "network", err)
	return network.String()
}

// readOverrideEffect reads the limits or the action.
func (c *checker) readOverrideEffect(n *yaml.Node, fields fieldMap, id api.OverrideID) (_ []api.Limit, action string) {
	list := fields["limits"]
	if v, ok := fields["action"]; ok {
		if list != nil {
			c.errorf(list, "limits", "an override has an action or limits, not both; remove one")
		}
		if v != nil {
			action = c.readChoice(v, "action", policy.Actions)
		}
		return nil, action
	}
	if list == nil || list.Kind != yaml.SequenceNode || len(list.Content) == 0 || len(list.Content) > policy.MaxLimits {
		return c.readRequiredLimits(n, "", fields), "" // it says what is wrong
	}
	return c.readChanges(list, id), ""
}
