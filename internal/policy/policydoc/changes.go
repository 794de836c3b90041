package policydoc

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

// likeAnonymous matches *, prefixes such as "ip:", and keys or patterns with a part of an address.
var likeAnonymous = regexp.MustCompile(
	`^\*$|^(ip|anon|anonymous)[:_/-]|(^|[:/}])\d{1,3}\.[\d.]*(\*|$|/)|::/64$|^[23][\da-f]{3}:[\da-f]+:`)

// MayBeAnonymous reports whether p has other limits for anonymous callers, and an id looks like theirs.
func MayBeAnonymous(p *api.Policy, id api.OverrideID) bool {
	_, isAddress := policy.NetworkOfKey(id.Key + id.Network)
	return p.Anonymous != nil && (isAddress || likeAnonymous.MatchString(id.Key))
}

// PartsFor returns p and its anonymous part, if it has one. The part that the keys of an id probably use comes first.
func PartsFor(p *api.Policy, id api.OverrideID) []*api.Policy {
	switch anonymous := policy.AnonymousPart(p); {
	case anonymous == nil:
		return []*api.Policy{p}
	case id.Key != "*" && MayBeAnonymous(p, id):
		return []*api.Policy{anonymous, p}
	default:
		return []*api.Policy{p, anonymous}
	}
}

// IsUnnamedPair reports whether changes look like one unnamed change, read for both parts of p.
func IsUnnamedPair(p *api.Policy, changes []api.Limit) bool {
	if len(changes) != 2 || len(p.Limits) != 1 || p.Anonymous == nil || len(p.Anonymous.Limits) != 1 {
		return false
	}
	a, b := changes[0], changes[1]
	areKnown := policy.LimitNamed(p, a.Name) != nil && policy.LimitNamed(p, b.Name) != nil
	return areKnown && a.Rate == b.Rate && a.Per == b.Per && a.Max == b.Max
}

// readChanges reads the limits of a contract or a boost. Each has only the fields that the document sets, plus its
// name. With per or max, it also has its algorithm.
func (c *checker) readChanges(list *yaml.Node, id api.OverrideID) (changes []api.Limit) {
	parts := PartsFor(cmp.Or(c.policy.get(), new(api.Policy)), id)
	if len(list.Content) == 1 && findField(list.Content[0], "name") == nil {
		return c.readUnnamedChange(list.Content[0], id, parts)
	}
	for i, n := range list.Content {
		at := fmt.Sprintf("limits[%d]", i)
		name := fmt.Sprint(limitPrefix, i+1) // as in a policy
		if field := findField(n, "name"); field != nil {
			name = n.Content[slices.Index(n.Content, field)+1].Value
		}
		change := c.readChange(n, at, name, parts)
		if slices.ContainsFunc(changes, func(l api.Limit) bool { return l.Name == name }) {
			c.errorf(n, at+".name", "duplicate name %s; change each limit once", quote(name))
		}
		changes = append(changes, change)
	}
	return changes
}

// readUnnamedChange reads a change to the only limit. If the other part of the policy has a similar limit with another
// name, it returns a change for each.
func (c *checker) readUnnamedChange(n *yaml.Node, id api.OverrideID, parts []*api.Policy) []api.Limit {
	const path = "limits[0]"
	var names []string
	for _, l := range parts[0].Limits {
		names = append(names, l.Name)
	}
	// A list from before format 11 may have replaced the policy's limits.
	if own := c.explanationOf(id).Terms; len(own) == 1 && !slices.Equal(names, []string{own[0].Name}) {
		return []api.Limit{c.readChange(n, path, own[0].Name, []*api.Policy{{Limits: own}})}
	}
	before := len(c.errs)
	if len(names) != 1 {
		change := c.readChange(n, path, soleLimit, parts)
		isAmbiguous := names != nil && !slices.Contains(names, soleLimit) && !policy.IsComplete(change)
		if isAmbiguous && len(c.errs) == before {
			c.errorf(n, path+".name", "missing; say which limit changes: %s", describe.Or(names))
		}
		return []api.Limit{change}
	}
	changes := []api.Limit{c.readChange(n, path, names[0], parts)}
	others := parts[len(parts)-1].Limits
	if len(others) != 1 || others[0].Name == names[0] {
		return changes
	}
	var trial checker // the change needn't fit a part that its keys probably don't use
	other := others[0]
	second := trial.readChange(n, path, other.Name, parts)
	isQuota := other.Keep > 0 || other.Credits || other.Per == api.Month || other.Per >= api.Duration(24*time.Hour)
	replacesPeriod := second.Per != 0 && !isQuota
	if len(trial.errs) == 0 && (other.Per == parts[0].Limits[0].Per || replacesPeriod) {
		changes = append(changes, second)
	}
	return changes
}

// standsForDeny reports whether a list is one unnamed change with the rate 0, and nothing that would serve a take.
func (c *checker) standsForDeny(list *yaml.Node) bool {
	if len(list.Content) != 1 || findField(list.Content[0], "name") != nil {
		return false
	}
	var trial checker // with no policy, so that the change inherits nothing
	change := trial.readChange(list.Content[0], "", soleLimit, nil)
	hasZeroRate := len(trial.errs) == 0 && change.States("rate")
	mayServe := change.Overage || change.Credits || change.Enforcement != ""
	if !hasZeroRate || mayServe {
		return false
	}
	p := c.policy.get()
	mayInheritCredits := change.Per != 0 && (p == nil || policy.HasCredits(p))
	return !mayInheritCredits
}

// readChange reads a change to the limit with a name.
func (c *checker) readChange(n *yaml.Node, path, name string, parts []*api.Policy) api.Limit {
	has := func(field string) bool { return findField(n, field) != nil }
	base := guessLimit(has)
	for _, part := range slices.Backward(parts) {
		if i := slices.IndexFunc(part.Limits, func(l api.Limit) bool { return l.Name == name }); i >= 0 {
			base = part.Limits[i]
		}
	}
	if has("per") && wire.TraitsOf(base).Permits {
		base = guessLimit(has)
	}
	before := len(c.errs)
	l := c.readLimit(n, path, &base)
	if strings.HasPrefix(name, poolName) {
		c.errorf(n, path+".name", "invalid name %s: an override can't change a pool's limits, "+
			"and other names must not start with 'pool'", quote(name))
	}
	if l.Overage {
		c.checkOverage(findField(n, "overage"), path+".overage", l, false)
	}
	if l.Credits {
		c.checkCredits(findField(n, "credits"), path+".credits", l, nil)
	}
	// JSON omits the rate 0 of a limit that has only credits, unless it has overage.
	omitsZero := has("per") && (base.Credits || l.Credits) && !has("overage")
	l.Name = name
	l.Stated = policy.StatedFields(l, has("rate") || omitsZero, has("overage"))
	if has("enforcement") {
		l.Enforcement = cmp.Or(l.Enforcement, api.EnforcementEnforce)
	}
	if !has("per") {
		l.Per = 0
	}
	if !has("algorithm") && !has("per") && !has("max") {
		l.Algorithm = ""
	}
	switch {
	case len(c.errs) > before:
	case l == api.Limit{Name: name}:
		c.errorf(n, path, "this changes nothing; add a field, as in {name: %s, rate: 500}", name)
	case has("per") && !has("rate") && !omitsZero && !l.Overage: // with overage, no rate denies
		c.errorf(n, path+".rate", "missing; a period needs its rate. To allow nothing, use the action deny "+
			"(in Go: api.ActionDeny, because Go omits a Rate of 0)")
	}
	return l
}

// guessLimit returns a limit that can have some fields, to check a change that names no limit of its policy.
// It may add a limit, or change one that the key's contract has added.
func guessLimit(has func(field string) bool) api.Limit {
	switch {
	case has("per"):
	case has("max"):
		return api.Limit{Algorithm: api.AlgorithmConcurrency}
	case has("keep"), has("starts_on"), has("overage"):
		return api.Limit{Algorithm: api.AlgorithmFixedWindow, Per: api.Month}
	}
	return api.Limit{Algorithm: api.AlgorithmTokenBucket}
}

// readChangedRate is like [checker.readRate] for a change, which may omit any field and may have the rate 0.
func (c *checker) readChangedRate(path string, fields fieldMap, l *api.Limit) {
	traits := wire.TraitsOf(*l)
	if v := fields["max"]; v != nil {
		c.errorf(v, path+".max", "only concurrency limits have max; use rate and per")
	}
	if v := fields["rate"]; v != nil && !isZero(v) {
		l.Rate, _ = c.readTokens(v, path+".rate")
		if unlimited.MatchString(v.Value) {
			c.advise("; for no limits at all, use the action allow. The rate 0 denies every take that uses the limit")
		}
	}
	if v := fields["per"]; v != nil {
		l.Per, _ = c.readPer(v, path+".per", traits.Calendar)
		if traits.Refills {
			l.Burst = l.Rate
		}
	}
	if l.Per > 0 {
		c.checkSpeed(fields["rate"], path+".rate", l.Rate, l.Per)
	}
	if v := fields["burst"]; v != nil && traits.Refills {
		l.Burst, _ = c.readWholeNumber(v, path+".burst", api.MaxCost)
	} else if v != nil {
		c.errorf(v, path+".burst", "only token_bucket limits have burst; remove it, or add algorithm: token_bucket")
	}
}
