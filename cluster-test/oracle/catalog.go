package oracle

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the catalog. The rules are at the commands in package catalogfsm.

// policyRevision is a policy at a revision.
type policyRevision struct {
	policy   string
	revision uint64
}

// Catalog is a model of group 0 that remembers every revision. Each change raises the catalog's revision by 1,
// and a policy has the revision of its last change.
//
// It models only what the workload does. An entry with another command is an error.
type Catalog struct {
	now       uint64 // cluster time
	revision  uint64
	mapped    bool // there is a slot map
	format    int
	layout    layout
	current   map[string]*api.Policy
	overrides map[string]Overrides // by policy
	removed   map[string]bool      // members, by id
	repair    [2]string            // the member and the action of the last one

	revisions   map[policyRevision]*resolved
	deletions   map[string]int           // by policy
	histories   map[string]*history      // by policy
	memoryModes map[string]bool          // see HadMemoryMode
	remembering map[string]time.Duration // see LongestRemembering
}

// NewCatalog returns an empty catalog.
func NewCatalog() *Catalog {
	return &Catalog{
		current: map[string]*api.Policy{}, overrides: map[string]Overrides{}, removed: map[string]bool{},
		histories: map[string]*history{}, remembering: map[string]time.Duration{},
		revisions: map[policyRevision]*resolved{}, deletions: map[string]int{}, memoryModes: map[string]bool{},
	}
}

// Policy returns a policy at a revision, or nil if it never had that revision.
func (c *Catalog) Policy(name string, revision uint64) *api.Policy {
	if r := c.revisions[policyRevision{name, revision}]; r != nil {
		return r.doc
	}
	return nil
}

// Set returns the limits of a key at a revision of its policy, or nil if the policy never had that revision.
func (c *Catalog) Set(policy, key string, revision uint64) *LimitSet {
	if r := c.revisions[policyRevision{policy, revision}]; r != nil {
		return r.of(key)
	}
	return nil
}

// Meters returns the meters of a policy at its last revision.
func (c *Catalog) Meters(policy string) []Meter {
	for revision := c.revision; revision > 0; revision-- {
		if r := c.revisions[policyRevision{policy, revision}]; r != nil {
			return r.policy.Meters
		}
	}
	return nil
}

// Deletions returns how often a policy was deleted.
func (c *Catalog) Deletions(policy string) int { return c.deletions[policy] }

// HadMemoryMode reports whether any revision of a policy had another mode than strict.
func (c *Catalog) HadMemoryMode(policy string) bool { return c.memoryModes[policy] }

// LongestRemembering returns the longest remember_denials of any revision of a policy. A node applies its own
// revision's value to a denial, and the answer doesn't name that revision.
func (c *Catalog) LongestRemembering(policy string) time.Duration { return c.remembering[policy] }

// resolved holds a policy and its overrides at a revision.
type resolved struct {
	doc       *api.Policy
	whole     *api.Policy // differs from doc if that is its anonymous part
	policy    *LimitSet
	overrides Overrides
	format    int
	sets      map[string]*LimitSet // by key, as far as they were asked for
}

func (r *resolved) of(key string) *LimitSet {
	if r.sets[key] == nil {
		r.sets[key] = r.overrides.setIn(r.whole, key, r.doc != r.whole, r.format)
	}
	return r.sets[key]
}

// catalogBody has the fields of all commands.
type catalogBody struct {
	layoutBody
	Policy   api.Policy   `json:"policy"`
	Name     string       `json:"name"` // of a policy
	Override api.Override `json:"override"`
	Key      string       `json:"key"`    // of an override
	Action   string       `json:"action"` // of a removal
	Kind     string       `json:"kind"`   // likewise
	ID       string       `json:"id"`     // of a member
	Member   string       `json:"member"` // of a repair, which has an action too
	Format   int          `json:"format"`

	IfMatch      *uint64 `json:"if_match"`
	NoneMatch    bool    `json:"none_match"`
	IgnoreOthers bool    `json:"ignore_others"`
	OnlyTarget   bool    `json:"only_target"`
	IfLeaving    bool    `json:"if_leaving"`

	// The model ignores these.
	ClusterID string `json:"cluster_id"`
	Secret    string `json:"secret"`
	Author    string `json:"author"`
	Reason    string `json:"reason"`
	At        string `json:"at"`
	CreatedAt int64  `json:"created_at"`
}

// meets reports whether old, which can be nil, meets the conditions of a command.
func (b *catalogBody) meets(old *api.Policy) bool {
	if old == nil {
		return b.IfMatch == nil
	}
	return (b.IfMatch == nil || *b.IfMatch == old.Revision) && !b.NoneMatch
}

// read reads an entry: an object whose only field has the name of the command, apart from who asked for it.
func (b *catalogBody) read(entry []byte) (command string, err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(entry, &fields); err != nil {
		return "", err
	}
	delete(fields, "by")
	if len(fields) != 1 {
		return "", fmt.Errorf("it has %d commands", len(fields))
	}
	for name, text := range fields {
		dec := json.NewDecoder(bytes.NewReader(text))
		dec.DisallowUnknownFields()
		command, err = name, dec.Decode(b)
	}
	return command, err
}

// Apply applies an entry of the catalog's log.
func (c *Catalog) Apply(entry []byte) error {
	e, err := decode(entry, map[string]*LimitSet{}, 0)
	if err != nil {
		return err
	}
	var body catalogBody
	command, err := body.read(e.body)
	if err != nil {
		return err
	}
	c.now = max(c.now, e.timestamp)
	policy := c.current[cmp.Or(body.Name, body.Policy.Name)]
	if !body.meets(policy) && !c.onlyOthersChanged(policy, &body) {
		return nil
	}
	switch command {
	case "init":
		if !c.mapped {
			c.mapped, c.format, c.layout = true, body.Format, newLayout(&body)
			c.revision++
		}
	case "put_policy":
		c.put(body.Policy)
	case "delete_policy":
		if policy != nil {
			c.revision++
			delete(c.current, body.Name)
			delete(c.overrides, body.Name)
			delete(c.histories, body.Name)
			c.deletions[body.Name]++
		}
	case "put_override", "delete_override":
		if policy != nil {
			c.editOverrides(policy, &body)
		}
	case "set_settings", "set_placement", "vacate", "begin_split", "commit_split", "finish_split":
		if c.layout.apply(command, &body) {
			c.revision++
		}
	case "expire":
		c.expire()
	case "set_repair":
		c.setRepair(body.Member, body.Action)
	case "remove_member":
		isCanceled := body.IfLeaving && !slices.Contains(c.layout.leaving, body.ID)
		if !c.removed[body.ID] && !isCanceled {
			c.revision++
			c.removed[body.ID] = true
		}
	default:
		return fmt.Errorf("the oracle has no model of the command %s", command)
	}
	return nil
}

func (c *Catalog) setRepair(member, action string) {
	isOff, replaces := c.layout.autoRepair == api.AutoRepairOff, action == api.RepairReplace
	if next := [2]string{member, action}; next != c.repair && !(isOff && member != "") && !(replaces && c.removed[member]) {
		c.revision++
		c.repair, c.removed[member] = next, c.removed[member] || replaces
	}
}

func (c *Catalog) put(doc api.Policy) {
	if old := c.current[doc.Name]; old != nil {
		doc.Revision = old.Revision
		if reflect.DeepEqual(&doc, old) {
			return // nothing would change
		}
	}
	c.revision++
	c.store(doc)
	c.histories[doc.Name] = cmp.Or(c.histories[doc.Name], &history{})
	c.histories[doc.Name].edited = c.revision
}

// store gives a policy the catalog's revision, because it or its overrides have changed.
func (c *Catalog) store(doc api.Policy) {
	doc.Revision = c.revision
	c.current[doc.Name] = &doc
	c.AddRevision(&doc)
}

// anonymousSuffix ends the name of the part of a policy for anonymous takes.
const anonymousSuffix = ":anonymous"

func anonymousPart(doc *api.Policy) *api.Policy {
	part, a := *doc, doc.Anonymous
	part.Name, part.Anonymous = doc.Name+anonymousSuffix, nil
	part.Limits, part.Pool, part.MaxKeys = a.Limits, a.Pool, a.MaxKeys
	return &part
}

// AddRevision records a revision of a policy. [Catalog.Apply] does that itself.
func (c *Catalog) AddRevision(doc *api.Policy) {
	if doc.Anonymous != nil {
		c.addPart(doc, anonymousPart(doc))
	}
	c.addPart(doc, doc)
}

func (c *Catalog) addPart(whole, doc *api.Policy) {
	r := &resolved{doc: doc, whole: whole, policy: resolve(doc, ""), format: c.format, sets: map[string]*LimitSet{}}
	r.overrides = c.overrides[whole.Name] // they apply to anonymous takes, too
	c.revisions[policyRevision{doc.Name, doc.Revision}] = r
	c.memoryModes[doc.Name] = c.memoryModes[doc.Name] || r.policy.Mode != wire.ModeStrict
	c.remembering[doc.Name] = max(c.remembering[doc.Name], time.Duration(whole.RememberDenials))
}

// limitsOfPlan returns the limits of a policy with the rates of a plan.
func limitsOfPlan(doc *api.Policy, plan string) []api.Limit {
	limits := slices.Clone(doc.Limits)
	for i := range limits {
		limits[i].Overage = false // a plan doesn't inherit it
	}
	for _, own := range doc.Plans[plan] {
		l := &limits[slices.IndexFunc(limits, func(l api.Limit) bool { return l.Name == own.Name })]
		if l.Burst == l.Rate { // the default
			l.Burst = own.Rate
		}
		l.Rate, l.Overage = own.Rate, own.Overage
	}
	return limits
}

// inheritKeep gives the fixed windows of an override the keep of its policy's limits, unless they have their own.
func inheritKeep(override, policy []api.Limit) []api.Limit {
	limits := slices.Clone(override)
	for i, l := range limits {
		for _, from := range policy {
			if from.Name == l.Name && l.Algorithm == "fixed_window" && l.Keep == 0 {
				limits[i].Keep = from.Keep
			}
		}
	}
	return limits
}

// inheritWarnAt gives the limits of an override the warn_at of those that they replace, unless they have their own. A limit
// replaces the one with its name, or else the first that is left with the same algorithm and period.
func inheritWarnAt(override, policy []api.Limit) {
	named := func(name string) func(api.Limit) bool { return func(l api.Limit) bool { return l.Name == name } }
	left := slices.DeleteFunc(slices.Clone(policy), func(l api.Limit) bool { return slices.ContainsFunc(override, named(l.Name)) })
	for i, l := range override {
		var replaced api.Limit
		isAlike := func(o api.Limit) bool { return o.Algorithm == l.Algorithm && o.Per == l.Per }
		if j := slices.IndexFunc(policy, named(l.Name)); j >= 0 {
			replaced = policy[j]
		} else if j := slices.IndexFunc(left, isAlike); j >= 0 {
			replaced = left[j]
			left = slices.Delete(left, j, j+1)
		}
		if l.Algorithm != "concurrency" {
			override[i].WarnAt = cmp.Or(l.WarnAt, replaced.WarnAt)
		}
	}
}

// target returns the override or the ban that a command writes or removes.
func (b *catalogBody) target() api.OverrideID {
	return cmp.Or(b.Override.ID(), api.Override{Key: b.Key, Action: b.Action}.ID())
}

func (c *Catalog) editOverrides(doc *api.Policy, b *catalogBody) {
	all, made := c.overrides[doc.Name], change{revision: c.revision + 1}
	var changed bool
	if b.Override.Revision = made.revision; b.Override.Key != "" {
		changed = all.Put(doc, b.Override, c.now, c.format)
	} else {
		changed = all.Remove(api.OverrideID{Key: b.Key, Action: b.Action, Kind: b.Kind}, made.revision)
		made.removed = b.target()
	}
	if changed {
		c.revision, c.overrides[doc.Name] = made.revision, all
		c.store(*doc)
		c.histories[doc.Name].add(made)
	}
}

// expire removes expired overrides, all in one revision.
func (c *Catalog) expire() {
	next := c.revision + 1
	for name, all := range c.overrides {
		if all.expire(c.current[name], c.now, next, c.format) {
			c.revision, c.overrides[name] = next, all
			c.store(*c.current[name])
			c.histories[name].add(change{revision: next, expiry: true})
		}
	}
}
