package check

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// setKey is a policy at a revision.
type setKey struct {
	policy   string
	revision uint64
}

// catalog is the replayed state of group 0: "Every effective change raises the
// catalog's one revision by 1, and a policy's revision is the catalog's as of
// its last change."
type catalog struct {
	seen     bool // the input includes the catalog's log
	revision uint64
	mapped   bool // there is a slot map
	current  map[string]*api.Policy
	docs     map[setKey]*api.Policy // every revision so far
	sets     map[setKey]*resolved   // what they resolve to
	deleted  map[string]int         // number of deletions, by name
	removed  map[string]bool        // members, by id

	now         uint64                          // cluster time
	overrides   map[string]map[string]*override // by policy and key
	enforcement string
	memory      string // the setting bucket_memory
}

// override is an override of a policy, with the cluster time at which it expires.
type override struct {
	api.Override
	expires uint64 // 0 is never
}

// resolved holds the limits of a policy and its overrides at a revision.
type resolved struct {
	policy    *limitSet
	overrides map[string]*limitSet // by key or pattern
}

// of returns the limits for a key: "key or a pattern with a trailing *; the longest
// match wins", and an exact key wins over any pattern.
func (r *resolved) of(key string) *limitSet {
	if s := r.overrides[key]; s != nil && !strings.HasSuffix(key, "*") {
		return s
	}
	best, decides := -1, r.policy
	for pattern, s := range r.overrides {
		prefix, ok := strings.CutSuffix(pattern, "*")
		if ok && strings.HasPrefix(key, prefix) && len(prefix) > best {
			best, decides = len(prefix), s
		}
	}
	return decides
}

// has reports whether some key has the limits s.
func (r *resolved) has(s *limitSet) bool {
	if s.same(r.policy) {
		return true
	}
	for _, o := range r.overrides {
		if s.same(o) {
			return true
		}
	}
	return false
}

func newCatalog() *catalog {
	return &catalog{
		current: map[string]*api.Policy{}, docs: map[setKey]*api.Policy{},
		sets: map[setKey]*resolved{}, deleted: map[string]int{},
		removed: map[string]bool{}, overrides: map[string]map[string]*override{}, enforcement: "enforce",
	}
}

// catalogBody is the JSON of all kinds of entries in the catalog's log.
type catalogBody struct {
	ClusterID string      `json:"cluster_id"`
	SlotMap   api.SlotMap `json:"slot_map"`
	Format    int         `json:"format"`
	Policy    api.Policy  `json:"policy"`
	Name      string      `json:"name"`
	IfMatch   *uint64     `json:"if_match"`
	AnyMatch  bool        `json:"any_match"`
	NoneMatch bool        `json:"none_match"`
	ID        string      `json:"id"` // of a removed member

	Override    api.Override `json:"override"`
	Key         string       `json:"key"`
	Enforcement string       `json:"enforcement"`
	Memory      string       `json:"bucket_memory"`

	Author     string `json:"author"`
	Reason     string `json:"reason"`
	At         string `json:"at"`
	RevertedTo uint64 `json:"reverted_to"`
}

// maxPolicies is how many policies a catalog can have.
const maxPolicies = 10_000

// replay applies the catalog's log.
func (c *catalog) replay(log *groupLog, r *Report) {
	c.seen = true
	for _, e := range log.entries {
		d, err := decode(e.Data, nil)
		if err == nil && d.kind != entryCatalog {
			r.add(BadEntry, "index %d of the catalog: its kind is %d, one of a shard", e.Index, d.kind)
			return
		}
		var command string
		var body catalogBody
		if err == nil {
			command, err = body.read(d.body)
		}
		if err != nil {
			r.add(BadEntry, "index %d of the catalog: %v", e.Index, err)
			return
		}
		c.now = max(c.now, d.stamp)
		c.apply(command, &body)
	}
	r.Revisions = int(c.revision)
}

func (c *catalog) apply(command string, body *catalogBody) {
	switch command {
	case "put_override":
		c.putOverride(body)
	case "delete_override":
		if old := c.current[body.Name]; old != nil && body.meets(old) && c.overrides[old.Name][body.Key] != nil {
			delete(c.overrides[old.Name], body.Key)
			c.revision++
			c.renew(old)
		}
	case "expire":
		c.expire()
	case "set_enforcement":
		if body.Enforcement != c.enforcement {
			c.enforcement = body.Enforcement
			c.revision++
		}
	case "set_settings":
		if body.Memory != c.memory {
			c.memory = body.Memory
			c.revision++
		}
	case "init": // "It has an effect only while the catalog has no slot map"
		if !c.mapped {
			c.mapped, c.memory = true, body.Memory
			c.revision++
		}
	case "put_policy":
		c.put(body)
	case "remove_member":
		if !c.removed[body.ID] {
			c.revision++
			c.removed[body.ID] = true
		}
	case "delete_policy":
		if old := c.current[body.Name]; old != nil && body.meets(old) {
			c.revision++
			delete(c.current, body.Name)
			delete(c.overrides, body.Name)
			c.deleted[body.Name]++
		}
	}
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

func (c *catalog) put(body *catalogBody) {
	doc := body.Policy
	old := c.current[doc.Name]
	if !body.meets(old) || old == nil && len(c.current) >= maxPolicies {
		return
	}
	if old != nil {
		doc.Revision = old.Revision
		if reflect.DeepEqual(&doc, old) {
			return // nothing would change
		}
	}
	c.revision++
	doc.Revision = c.revision
	c.current[doc.Name] = &doc
	c.addRevision(&doc)
}

// meets reports whether old, which can be nil, meets the conditions of a command.
func (b *catalogBody) meets(old *api.Policy) bool {
	if old == nil {
		return b.IfMatch == nil && !b.AnyMatch
	}
	return (b.IfMatch == nil || *b.IfMatch == old.Revision) && !b.NoneMatch
}

// anonymousSuffix ends the name of the part of a policy for anonymous takes.
const anonymousSuffix = ":anonymous"

func (c *catalog) addRevision(doc *api.Policy) {
	if a := doc.Anonymous; a != nil { // "This part of the policy is called web:anonymous"
		part := *doc
		part.Name, part.Limits, part.Pool, part.MaxKeys, part.Anonymous = doc.Name+anonymousSuffix, a.Limits, a.Pool, a.MaxKeys, nil
		c.addRevision(&part)
	}
	key := setKey{doc.Name, doc.Revision}
	r := &resolved{policy: resolve(doc), overrides: map[string]*limitSet{}}
	for pattern, o := range c.overrides[strings.TrimSuffix(doc.Name, anonymousSuffix)] { // "Overrides apply to both kinds"
		under := *doc
		under.Limits = o.Limits
		r.overrides[pattern] = resolve(&under)
	}
	c.docs[key], c.sets[key] = doc, r
}

// renew gives a policy a new revision because its overrides have changed. The history doesn't have such
// changes.
func (c *catalog) renew(old *api.Policy) {
	doc := *old
	doc.Revision = c.revision
	c.current[doc.Name] = &doc
	c.addRevision(&doc)
}

// maxOverrides is for the whole catalog. maxPrefixes is how many lengths the prefixes of a policy can have.
const (
	maxOverrides = 200_000
	maxPrefixes  = 64
)

func (c *catalog) putOverride(body *catalogBody) {
	doc, o := c.current[body.Name], &override{Override: body.Override}
	if doc == nil || !body.meets(doc) {
		return
	}
	all := c.overrides[doc.Name]
	had := all[o.Key]
	total, lengths := 0, map[int]bool{}
	for _, of := range c.overrides {
		total += len(of)
	}
	for key := range all {
		if prefix, ok := strings.CutSuffix(key, "*"); ok {
			lengths[len(prefix)] = true
		}
	}
	prefix, pattern := strings.CutSuffix(o.Key, "*")
	switch {
	case had != nil && had.expires == 0 && o.TTL == 0 && had.Reason == o.Reason && reflect.DeepEqual(had.Limits, o.Limits):
		return // nothing would change
	case had == nil && total >= maxOverrides, pattern && !lengths[len(prefix)] && len(lengths) >= maxPrefixes:
		return
	}
	if o.TTL != 0 {
		o.expires = c.now + uint64(o.TTL)
	}
	if all == nil {
		all = map[string]*override{}
		c.overrides[doc.Name] = all
	}
	all[o.Key] = o
	c.revision++
	c.renew(doc)
}

// expire removes expired overrides. "It is one change of the catalog, however many they
// are."
func (c *catalog) expire() {
	touched := map[string]bool{}
	for name, all := range c.overrides {
		for key, o := range all {
			if o.expires != 0 && o.expires <= c.now {
				delete(all, key)
				touched[name] = true
			}
		}
	}
	if len(touched) > 0 {
		c.revision++
	}
	for name := range touched {
		c.renew(c.current[name])
	}
}

// checkEdits compares the recorded edits with the catalog's log.
func (c *checker) checkEdits() {
	byName := map[string][]*Edit{}
	unknown := map[string]bool{}
	deletions := map[string]int{}
	for i := range c.h.Edits {
		e := &c.h.Edits[i]
		switch {
		case e.Outcome != Done:
			unknown[e.Name] = unknown[e.Name] || e.Outcome == Unknown
		case e.Deletion:
			deletions[e.Name]++
		case e.Policy != nil:
			key := setKey{e.Name, e.Policy.Revision}
			byName[e.Name] = append(byName[e.Name], e)
			if !c.catalog.seen {
				c.catalog.addRevision(e.Policy)
			} else if doc := c.catalog.docs[key]; doc == nil || !reflect.DeepEqual(doc, e.Policy) {
				c.report.add(LostEdit, "edit %d stored policy %s as revision %d, but the catalog's log doesn't have it there",
					i, e.Name, e.Policy.Revision)
			}
		}
	}
	for name, n := range deletions {
		if c.catalog.seen && n > c.catalog.deleted[name] && !unknown[name] {
			c.report.add(LostEdit, "policy %s was deleted %d times, but only %d times in the catalog's log",
				name, n, c.catalog.deleted[name])
		}
	}
	for name, edits := range byName {
		slices.SortFunc(edits, func(a, b *Edit) int { return cmp.Compare(a.Call, b.Call) })
		newest := newestBefore(edits)
		for _, e := range edits {
			if r := newest(e.Call); r > e.Policy.Revision {
				c.report.add(EditsInverted, "an edit of %s at %d ns got revision %d, but an edit that returned before has %d",
					name, e.Call, e.Policy.Revision, r)
			}
		}
	}
}

// newestBefore returns a function that returns the highest revision of all edits that returned before a time.
// The times of its calls must increase.
func newestBefore(edits []*Edit) func(ns int64) uint64 {
	byReturn := slices.SortedFunc(slices.Values(edits), func(a, b *Edit) int { return cmp.Compare(a.Return, b.Return) })
	var newest uint64
	return func(ns int64) uint64 {
		for len(byReturn) > 0 && byReturn[0].Return < ns {
			newest = max(newest, byReturn[0].Policy.Revision)
			byReturn = byReturn[1:]
		}
		return newest
	}
}

// numbersOf returns a key's limits at a revision of the policy, or nil.
func (c *checker) numbersOf(policy, key string, revision uint64) *limitSet {
	if r := c.catalog.sets[setKey{policy, revision}]; r != nil {
		return r.of(key)
	}
	return nil
}

// setAt is like numbersOf. If the catalog doesn't have the limits, it uses those in the shards' logs.
func (c *checker) setAt(policy, key string, revision uint64) *limitSet {
	if s := c.numbersOf(policy, key, revision); s != nil {
		return s
	}
	for _, s := range c.sets {
		if s.policy == policy && s.revision == revision && s.refusal == "" {
			return s
		}
	}
	return nil
}

// checkSets compares the limits in the shards' logs with the catalog.
func (c *checker) checkSets() {
	for _, s := range c.sets {
		doc := c.catalog.sets[setKey{s.policy, s.revision}]
		switch {
		case s.revision == 0 && s.refusal == api.UnknownPolicy:
		case s.String() == "inline:redis@0 limit=1/1000000000ns/1": // nodes probe an unavailable shard with this limit
		case strings.HasPrefix(s.policy, inlinePrefix):
			// "inline:name=rate/per/burst with a comma between limits"
			if s.policy != inlineName(s) || s.revision != 0 {
				c.report.add(UnknownLimits, "the inline limits %s don't match their name", s)
			}
		case doc == nil && !c.catalog.seen: // without the catalog's log, there is nothing to compare
		case doc == nil:
			c.report.add(UnknownLimits, "a shard's log has the limits %s, but the catalog never had that revision", s)
		case !doc.has(s):
			c.report.add(UnknownLimits, "a shard's log has the limits %s, but the catalog has %s and %d overrides",
				s, doc.policy, len(doc.overrides))
		}
	}
}

// checkOverrides checks that each operation in a log uses the right limits for its key.
func (c *checker) checkOverrides(places []*place) {
	for _, p := range places {
		s := p.op.set
		if want := c.numbersOf(s.policy, p.op.key, s.revision); want != nil && !s.same(want) {
			c.report.add(UnknownLimits, "%s has the limits %s, but the catalog has %s for this key", p.describe(), s, want)
		}
	}
}

func inlineName(s *limitSet) string {
	var parts []string
	for _, l := range s.limits {
		parts = append(parts, fmt.Sprintf("%s=%d/%s/%d", l.name, l.rate, api.Duration(l.per), l.burst))
	}
	return inlinePrefix + strings.Join(parts, ",")
}
