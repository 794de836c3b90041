package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
)

// Bounds of documents.
const (
	MaxDocument = 64 << 10 // bytes of one document
	MaxFile     = 16 << 20 // bytes of a file with several documents
	MaxLimits   = 16       // of each key
	MaxPool     = 4        // limits of a pool
	MaxRate     = api.MaxCost
	MaxBurst    = api.MaxCost
	MaxKeys     = 1<<31 - 1

	MinPer = api.Duration(time.Millisecond)
	MaxPer = api.Duration(8784 * time.Hour)

	day = api.Duration(24 * time.Hour)
)

var (
	policyFields    = []string{"name", "limits", "mode", "lease_ttl", "sync_interval", "hot_keys", "on_unavailable", "on_unavailable_for", "enforcement", "time_zone", "headers", "pool", "max_keys", "anonymous", "revision", "time_zone_rules"}
	anonymousFields = []string{"limits", "pool", "max_keys"}
	limitFields     = []string{"name", "algorithm", "rate", "per", "burst", "max", "unit", "warn_at"}

	headers = choice{XRateLimit}

	// In the order of their numbers in package api, where auto has none.
	modes        = choice{strict, leased, soft, Auto}
	unavailables = choice{"closed", "open", "local"}
	enforcements = choice{"enforce", "shadow", "off"}
	algorithms   = choice{tokenBucket, fixedWindow, slidingWindow, concurrency}
)

// XRateLimit in a policy's headers adds X-RateLimit-Limit, -Remaining and -Reset to responses.
const XRateLimit = "x-ratelimit"

const (
	tokenBucket   = "token_bucket"
	fixedWindow   = "fixed_window"
	slidingWindow = "sliding_window"
	concurrency   = "concurrency"
)

// Parse reads one policy in YAML or JSON. It returns the normalized policy, without revision
// and time zone rules, or all errors.
//
// name is the policy's name in the URL, or "". If it is given, the document can omit the name,
// but can't have a different one.
func Parse(doc []byte, name string) (api.Policy, []api.FieldError) {
	var c checker
	if len(doc) > MaxDocument {
		c.add(firstLine, "", "the document has %d bytes; the maximum is %d", len(doc), MaxDocument)
		return api.Policy{}, c.errors()
	}
	var nodes []*yaml.Node
	if c.eachDocument(doc, func(n *yaml.Node) { nodes = append(nodes, n) }); len(c.errs) > 0 {
		return api.Policy{}, c.errors()
	}
	if len(nodes) == 0 {
		c.add(firstLine, "", "the document is empty; a policy needs at least a name and limits")
		return api.Policy{}, c.errors()
	}
	p := c.policy(nodes[0], name)
	for _, n := range nodes[1:] {
		c.add(n, "", "only one policy is allowed here")
	}
	if len(c.errs) > 0 {
		return api.Policy{}, c.errors()
	}
	return p, nil
}

// Doc is one policy in a file.
type Doc struct {
	Policy api.Policy
	Line   int // where it begins
}

// ParseAll reads a file of policies, separated by "---". It returns all policies or all
// errors, up to the first syntax error.
func ParseAll(file []byte) ([]Doc, []api.FieldError) {
	var c checker
	var docs []Doc
	c.readFile(file, "name", func(n *yaml.Node) string {
		p := c.policy(n, "")
		docs = append(docs, Doc{Policy: p, Line: n.Line})
		return p.Name
	})
	if len(c.errs) > 0 {
		return nil, c.errors()
	}
	return docs, nil
}

// Problem returns an [api.InvalidPolicy] problem with errs, of which there must be at least one.
func Problem(errs []api.FieldError) *api.Problem {
	first := errs[0]
	var place []string
	if first.Line > 0 {
		place = append(place, "line "+strconv.Itoa(first.Line))
	}
	if first.Path != "" {
		place = append(place, first.Path)
	}
	detail := first.Message
	if len(place) > 0 {
		detail = strings.Join(place, ", ") + ": " + detail
	}
	if len(errs) > 1 {
		detail = fmt.Sprintf("%d errors, starting with %s", len(errs), detail)
	}
	p := api.NewProblem(api.InvalidPolicy, "%s", detail)
	p.Errors = errs
	return p
}

// policy reads a whole document. The result is valid only if there were no errors.
func (c *checker) policy(n *yaml.Node, name string) api.Policy {
	p := api.Policy{Name: name, Mode: modes.byDefault(), OnUnavailable: unavailables.byDefault(), Enforcement: enforcements.byDefault()}
	f, ok := c.mapping(n, "", "{name: api, limits: [{rate: 100, per: 1s}]}", policyFields)
	if !ok {
		return p
	}
	c.policyName(n, f, &p)
	p.Limits, p.Pool, p.MaxKeys = c.allLimits(n, "", f)
	if v := f["anonymous"]; v != nil {
		p.Anonymous = &api.AnonymousPolicy{}
		if f, ok := c.mapping(v, "anonymous", "{limits: [{rate: 5, per: 1s}]}", anonymousFields); ok {
			p.Anonymous.Limits, p.Anonymous.Pool, p.Anonymous.MaxKeys = c.allLimits(v, "anonymous", f)
		}
	}
	c.mode(f, &p)
	c.unavailable(f, &p)
	if v := f["enforcement"]; v != nil {
		p.Enforcement = c.pick(v, "enforcement", enforcements)
	}
	if v := f["time_zone"]; v != nil {
		p.TimeZone = c.timeZone(v, "time_zone", &p)
	}
	if v := f["headers"]; v != nil {
		p.Headers = c.headers(v, "headers")
	}
	if v := f["revision"]; v != nil {
		_, err := strconv.ParseUint(v.Value, 10, 64)
		if v.Kind != yaml.ScalarNode || v.Style&quotedStyle != 0 || err != nil {
			c.add(v, "revision", "must be a whole number; the server sets it, so you can remove the field")
		}
	}
	return p
}

// headers reads a list of additional response headers. It returns nil for an empty list.
func (c *checker) headers(n *yaml.Node, path string) []string {
	if n.Kind != yaml.SequenceNode {
		c.add(n, path, "must be a list such as [%s], not %s", XRateLimit, kindOf(n))
		return nil
	}
	var list []string
	for i, v := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		if !c.plain(v, at) {
			continue
		}
		s := c.pick(v, at, headers)
		if slices.Contains(list, s) {
			c.add(v, at, "duplicate value %s", quote(s))
		}
		list = append(list, s)
	}
	return list
}

// policyName reads the name into p.Name, which holds the name from the URL, if any.
func (c *checker) policyName(n *yaml.Node, f map[string]*yaml.Node, p *api.Policy) {
	v, ok := f["name"]
	switch {
	case ok && v == nil:
		return
	case ok:
		name, ok := c.text(v, "name")
		if !ok {
			return
		}
		if p.Name != "" && p.Name != name {
			c.add(v, "name", "the document has the name %s, but the URL has %s; use the same name", quote(name), quote(p.Name))
			return
		}
		p.Name = name
	case p.Name == "":
		c.add(n, "name", "missing; add a name such as api")
		return
	}
	c.problem(v, "name", CheckName(p.Name))
}

// allLimits reads the limits, the pool and max_keys of n, which is a policy or its anonymous part. f has
// the fields of n.
func (c *checker) allLimits(n *yaml.Node, path string, f map[string]*yaml.Node) (limits, pool []api.Limit, maxKeys int64) {
	limits = c.requiredLimits(n, path, f)
	if v := f["pool"]; v != nil {
		pool = c.limits(v, join(path, "pool"), MaxPool)
	}
	if v := f["max_keys"]; v != nil {
		maxKeys, _ = c.whole(v, join(path, "max_keys"), MaxKeys)
	}
	return limits, pool, maxKeys
}

// requiredLimits reads the field limits of n, which has the fields f.
func (c *checker) requiredLimits(n *yaml.Node, path string, f map[string]*yaml.Node) []api.Limit {
	v, ok := f["limits"]
	if !ok {
		c.add(n, join(path, "limits"), "missing; add a list such as [{rate: 100, per: 1s}]")
	}
	if v == nil {
		return nil
	}
	return c.limits(v, join(path, "limits"), MaxLimits)
}

// poolName begins the names of pool limits and no others, so they never collide with names in an override.
const poolName = "pool"

// limits reads a list of limits.
func (c *checker) limits(n *yaml.Node, path string, most int) []api.Limit {
	switch {
	case n.Kind != yaml.SequenceNode:
		c.add(n, path, "must be a list such as [{rate: 100, per: 1s}], not %s", kindOf(n))
		return nil
	case len(n.Content) == 0:
		c.add(n, path, "the list is empty; add a limit such as {rate: 100, per: 1s}")
		return nil
	case len(n.Content) > most:
		c.add(n, path, "too many limits: %d; the maximum is %d", len(n.Content), most)
		return nil
	}
	pool := strings.HasSuffix(path, "pool")
	only, numbered := "default", "limit-"
	if pool {
		only, numbered = poolName, poolName+"-"
	}
	limits := make([]api.Limit, len(n.Content))
	first := map[string]int{} // index of the limit with this name
	for i, v := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		limits[i] = c.limit(v, at)
		switch {
		case limits[i].Name != "" && strings.HasPrefix(limits[i].Name, poolName) != pool:
			c.add(v, at+".name", "invalid name %s: the names of a pool's limits begin with pool, and others don't", quote(limits[i].Name))
		case limits[i].Name == "" && len(n.Content) == 1:
			limits[i].Name = only
		case limits[i].Name == "":
			limits[i].Name = numbered + strconv.Itoa(i+1)
		}
		if pool && limits[i].Algorithm == concurrency {
			c.add(v, at+".algorithm", "a pool can't limit concurrency; use a policy with a single key for that")
		}
		if j, ok := first[limits[i].Name]; ok {
			c.add(v, at+".name", "duplicate name %s, also used by %s[%d]", quote(limits[i].Name), path, j)
		} else {
			first[limits[i].Name] = i
		}
	}
	return limits
}

// limit reads one limit. Its name is "" if the document has none.
func (c *checker) limit(n *yaml.Node, path string) api.Limit {
	l := api.Limit{Algorithm: algorithms.byDefault()}
	f, ok := c.mapping(n, path, "{rate: 100, per: 1s}", limitFields)
	if !ok {
		return l
	}
	if v := f["name"]; v != nil {
		if s, ok := c.text(v, path+".name"); ok && !validPart(s) {
			c.add(v, path+".name", "invalid name %s: %s", quote(s), nameRule)
		} else {
			l.Name = s
		}
	}
	if v := f["algorithm"]; v != nil {
		l.Algorithm = c.pick(v, path+".algorithm", algorithms)
	}
	if v := f["unit"]; v != nil {
		if l.Unit, ok = c.text(v, path+".unit"); ok && !validPart(strings.ToLower(l.Unit)) {
			c.add(v, path+".unit", "invalid unit %s; use one word, such as tokens or microdollars", quote(l.Unit))
		}
	}
	if v := f["warn_at"]; v != nil {
		l.WarnAt = v.Value
		if percent(l.WarnAt) == 0 {
			c.add(v, path+".warn_at", "must be a whole percentage from 1%% to 100%%, such as 80%%")
		}
	}
	if l.Algorithm == concurrency {
		c.permits(n, path, f, &l)
	} else {
		c.tokens(n, path, f, &l)
	}
	return l
}

// percent parses a text such as "80%". It returns 0 if the text is invalid.
func percent(text string) uint8 {
	digits, ok := strings.CutSuffix(text, "%")
	if n, err := strconv.ParseUint(digits, 10, 8); ok && err == nil && n <= 100 {
		return uint8(n)
	}
	return 0
}

// permits reads the numbers of a concurrency limit.
func (c *checker) permits(n *yaml.Node, path string, f map[string]*yaml.Node, l *api.Limit) {
	for _, name := range []string{"rate", "per", "burst", "warn_at"} {
		if v := f[name]; v != nil {
			c.add(v, path+"."+name, "concurrency limits have no %s; remove it", name)
		}
	}
	if v, ok := f["max"]; !ok {
		c.add(n, path+".max", "missing; add the number of permits that can be held at the same time, such as 10")
	} else if v != nil {
		l.Max, _ = c.whole(v, path+".max", MaxBurst)
	}
}

// tokens reads the numbers of all other limits.
func (c *checker) tokens(n *yaml.Node, path string, f map[string]*yaml.Node, l *api.Limit) {
	if v := f["max"]; v != nil {
		c.add(v, path+".max", "only concurrency limits have max; use rate and per")
	}
	rateOK, perOK := false, false
	if v, ok := f["rate"]; !ok {
		c.add(n, path+".rate", "missing; add the tokens per period, such as 100")
	} else if v != nil {
		l.Rate, rateOK = c.whole(v, path+".rate", MaxRate)
	}
	if v, ok := f["per"]; !ok {
		c.add(n, path+".per", "missing; add the length of the period, such as 1s or 24h")
	} else if v != nil && l.Algorithm == fixedWindow && v.Kind == yaml.ScalarNode && v.Value == "month" {
		l.Per = api.Month
	} else if v != nil {
		l.Per, perOK = c.duration(v, path+".per", MinPer, MaxPer)
	}
	if perOK && l.Algorithm == fixedWindow && day%l.Per != 0 && l.Per%(7*day) != 0 {
		c.add(f["per"], path+".per", "fixed windows can't last %s; use a length that divides a day, such as 1m, 6h or 24h, or 168h for a week, or month", l.Per)
	}
	// Cluster time has a resolution of one nanosecond.
	if rateOK && perOK && l.Rate > int64(l.Per) {
		c.add(f["rate"], path+".rate", "%d per %s is too fast; the maximum is 10^9 per second", l.Rate, l.Per)
	}
	v := f["burst"]
	if l.Algorithm != tokenBucket {
		if v != nil {
			c.add(v, path+".burst", "only token_bucket limits have burst; remove it")
		}
		return
	}
	l.Burst = l.Rate
	if v != nil {
		l.Burst, _ = c.whole(v, path+".burst", MaxBurst)
	}
}
