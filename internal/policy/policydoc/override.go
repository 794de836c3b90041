package policydoc

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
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

// overrideFields are the fields that a document may have. Those after then are ignored, because responses have them;
// for files, see [checker.readEntry]. expires_in_ms is rejected instead: ignoring it would make a temporary override
// permanent.
var overrideFields = []string{
	"key", "network", "limits", "plan", "starts_on", "from_file", "action", "reason", "ttl", "until", "then",
	"expires_in_ms", "author", "at", "revision", "replaced", "dropped", "kind",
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

// An Explainer returns the stored layers and the limits of an id's keys.
type Explainer func(api.OverrideID) *api.Explanation

func (c *checker) explanationOf(id api.OverrideID) *api.Explanation {
	if c.explain == nil {
		return new(api.Explanation)
	}
	return c.explain(id)
}

// WriteParser parses the overrides in a request to a node, which also knows what is stored.
type WriteParser struct {
	Policy  OverridesOf
	Explain Explainer
}

// Parse reads one override in YAML or JSON. It returns the normalized override,
// without the fields that the server sets, or all errors.
func (p WriteParser) Parse(doc []byte) (api.Override, []api.FieldError) {
	c := checker{policy: p.Policy, explain: p.Explain}
	var o api.Override
	c.readSingle(doc, "override", func(n *yaml.Node) { o = c.readOverride(n) })
	if len(c.errs) > 0 {
		return api.Override{}, c.errors()
	}
	return o, nil
}

// ParseEach reads a file of overrides of one policy, in a list or separated by "---", and passes each to visit. If it
// returns errors, the caller must discard them all.
func (p WriteParser) ParseEach(file []byte, visit func(api.Override)) []api.FieldError {
	c := checker{acceptsLists: true, policy: p.Policy}
	c.readFile(file, "key", func(n *yaml.Node) string {
		c.explain = nil // each lookup is a request, so only the rows of a listing get one
		if findField(n, "revision") != nil && len(c.errs) < maxErrors {
			c.explain = p.Explain
		}
		o := c.readEntry(n)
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
func (p WriteParser) ParseList(path string, docs []json.RawMessage) ([]api.Override, []api.FieldError) {
	var c checker
	list := make([]api.Override, len(docs))
	for i, doc := range docs {
		one := checker{policy: p.Policy, explain: p.Explain}
		if n := yamltext.ParseJSON(doc); n != nil && len(doc) <= maxDocumentBytes {
			if list[i] = one.readOverride(n); len(one.errs) == 0 {
				continue
			}
		}
		var errs []api.FieldError
		list[i], errs = p.Parse(doc) // it is slower, but finds the causes of errors
		for _, e := range errs {     // their lines count from the start of the element, so they would mislead
			c.errorf(nil, strings.TrimSuffix(fmt.Sprintf("%s[%d].%s", path, i, e.Path), "."), "%s", e.Message)
		}
	}
	if len(c.errs) > 0 {
		return nil, c.errors()
	}
	return list, nil
}

func (c *checker) readOverride(n *yaml.Node) (o api.Override) {
	if field := findField(n, "merge"); field != nil {
		c.errorf(field, "merge", "no longer supported; name each limit that changes, and omit merge. "+
			"Without a name, the rate 0 becomes a deny")
		return o
	}
	fields, ok := c.readMapping(n, "", "{key: vip:*, limits: [{rate: 100, per: 1s}]}", overrideFields)
	if !ok {
		return o
	}
	o.Key, o.Network = c.readOverrideID(n, fields)
	isResponse := fields["revision"] != nil
	if _, ok := fields["plan"]; ok {
		c.readAssignment(fields, &o)
	} else {
		o.Limits, o.Action = c.readOverrideEffect(n, fields, o.ID())
		if v := fields["starts_on"]; v != nil && !isResponse {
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
	if v := fields["until"]; v != nil && (o.TTL == 0 || !isResponse) {
		o.Until = c.readUntil(v, fields)
	}
	if v := fields["then"]; v != nil && findField(v, "revision") == nil { // otherwise, it is from a response
		o.Then = c.readThen(v, fields)
	} else if isResponse && o.Plan != "" && o.IsTemporary() {
		o.Then = c.storedSuccessor(&o)
	}
	if v := fields["from_file"]; v != nil {
		o.FromFile = c.readBool(v, "from_file") && (policy.IsPlanOrBan(&o) || !o.IsTemporary())
	}
	if v := fields["expires_in_ms"]; v != nil {
		c.errorf(v, "expires_in_ms", "only the server sets this field; use ttl, such as 720h")
	}
	return o
}

// readEntry reads an override in a file. A file may be a listing of another policy, so it rejects the fields that a
// request ignores, unless the target has what they say.
func (c *checker) readEntry(n *yaml.Node) api.Override {
	before := len(c.errs)
	o := c.readOverride(n)
	if len(c.errs) > before {
		return o
	}
	reject := func(name string, isLost bool, text string) {
		if field := findField(n, name); field != nil && isLost {
			c.errorf(field, name, "for %s, %s", quote(o.ID().String()), text) // a listing may be a single line
		}
	}
	for _, name := range []string{"author", "at", "replaced", "dropped"} {
		reject(name, findField(n, "revision") == nil, "only the server sets this field; remove it")
	}
	if cmp.Or(findField(n, "revision"), findField(n, "kind"), findField(n, "then")) == nil {
		return o
	}
	var fields map[string]any
	var listed, stored api.Override
	_ = n.Decode(&fields) // readOverride has checked n
	text, _ := json.Marshal(map[string]any{"then": fields["then"], "starts_on": fields["starts_on"]})
	_ = json.Unmarshal(text, &listed) // only a listing's values matter
	hasStack, hasDay := listed.Then != nil && listed.Then.Revision != 0, listed.StartsOn != 0 && o.Plan == ""
	if hasStack || hasDay {
		if top := c.explanationOf(o.ID()).Override; top != nil && top.ID() == o.ID() {
			stored = *top
		}
	}
	reject("then", hasStack && !hasLayers(&stored, listed.Then), "an entry sets one layer, so those beneath it "+
		"would be lost; set them first, from the bottom up, with one 'rlstore policy override set' each")
	reject("starts_on", hasDay && listed.StartsOn != stored.StartsOn, "only a plan sets the billing day; set it first")
	reject("kind", fields["kind"] != policy.KindOf(&o), "the other fields make this kind "+policy.KindOf(&o)+
		"; correct them, or remove this field")
	return o
}

// hasLayers reports whether a stack has each layer of another.
func hasLayers(stack, wanted *api.Override) bool {
	for ; stack != nil && wanted != nil; stack = stack.Then {
		hasSameLimits := slices.Equal(api.PlainLimits(stack.Limits), api.PlainLimits(wanted.Limits))
		isAlike := stack.Plan == wanted.Plan && stack.Action == wanted.Action && stack.StartsOn == wanted.StartsOn
		if hasSameLimits && isAlike && (stack.ExpiresInMS > 0) == (wanted.ExpiresInMS > 0) {
			wanted = wanted.Then
		}
	}
	return wanted == nil
}

// storedSuccessor returns the plan that follows o, if o was read from the top of its stack, or nil. Without its
// successor, a plan that is written back would become a trial.
func (c *checker) storedSuccessor(o *api.Override) *api.Override {
	top := c.explanationOf(o.ID()).Override
	if top == nil || top.ID() != o.ID() || top.Then == nil {
		return nil
	}
	if top.Kind != api.KindPlan || top.Plan != o.Plan {
		return nil
	}
	next := &api.Override{Plan: top.Then.Plan, Reason: top.Then.Reason}
	if top.Then.StartsOn != top.StartsOn { // otherwise, it follows the day of o
		next.StartsOn = top.Then.StartsOn
	}
	return next
}

// readUntil checks the text of that field. Only a node knows which time it means.
func (c *checker) readUntil(n *yaml.Node, fields fieldMap) string {
	text := strings.TrimSpace(n.Value)
	if fields["ttl"] != nil {
		c.errorf(n, "until", "an override has ttl or until, not both; remove one")
	} else if _, err := humantime.Parse(text, time.UTC); err != nil && text != api.UntilRenewal {
		advice := human.Advice(err, "use renewal, or a time such as 2027-01-31T12:00:00Z")
		c.errorf(n, "until", "invalid time %s; %s", quote(text), advice)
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
	if c.standsForDeny(list) {
		return nil, api.ActionDeny
	}
	return c.readChanges(list, id), ""
}
