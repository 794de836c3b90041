package policy

import (
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
)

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
