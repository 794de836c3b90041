package policydoc

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/wire"
)

// readAllLimits reads limits, pool and max_keys from a policy or its anonymous part.
func (c *checker) readAllLimits(n *yaml.Node, path string, fields fieldMap) (limits, pool []api.Limit, maxKeys int64) {
	limits = c.readRequiredLimits(n, path, fields)
	for i, l := range limits { // unlike those of an override, they can't inherit keep
		if l.Overage && l.Keep == 0 && wire.TraitsOf(l).Calendar {
			c.errorf(fields["limits"].Content[i], joinPath(path, fmt.Sprintf("limits[%d].overage", i)), overageNeedsKeep, l.Name)
		}
	}
	if v := fields["pool"]; v != nil {
		pool = c.readLimits(v, joinPath(path, "pool"), true)
	}
	if v := fields["max_keys"]; v != nil {
		maxKeys, _ = c.readWholeNumber(v, joinPath(path, "max_keys"), maxKeyCount)
	}
	return limits, pool, maxKeys
}

// readRequiredLimits reads the "limits" field, and reports it if it is missing.
func (c *checker) readRequiredLimits(n *yaml.Node, path string, fields fieldMap) []api.Limit {
	v := c.require(n, path, fields, "limits", "missing; add a list such as [{rate: 100, per: 1s}]")
	if v == nil {
		return nil
	}
	return c.readLimits(v, joinPath(path, "limits"), false)
}

// poolName is the prefix reserved for the names of pool limits, so they never collide with names in an
// override.
const poolName = "pool"

// The name of a list's only limit, and the beginning of the names that several limits get from their positions.
const (
	soleLimit   = "default"
	limitPrefix = "limit-"
)

// readLimits reads the limits of a key or of a pool.
func (c *checker) readLimits(n *yaml.Node, path string, pool bool) []api.Limit {
	maxCount, soleName, namePrefix := policy.MaxLimits, soleLimit, limitPrefix
	if pool {
		maxCount, soleName, namePrefix = policy.MaxPoolLimits, poolName, poolName+"-"
	}
	switch {
	case n.Kind != yaml.SequenceNode:
		c.errorf(n, path, "must be a list such as [{rate: 100, per: 1s}], not %s", kindOf(n))
		return nil
	case len(n.Content) == 0:
		c.errorf(n, path, "the list is empty; add a limit such as {rate: 100, per: 1s}")
		return nil
	case len(n.Content) > maxCount:
		c.errorf(n, path, "too many limits: %d; the maximum is %d", len(n.Content), maxCount)
		return nil
	}
	limits := make([]api.Limit, len(n.Content))
	first := map[string]int{} // index of the limit with this name
	for i, v := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		limits[i] = c.readLimit(v, at, nil)
		l := &limits[i]
		switch {
		case l.Name != "" && strings.HasPrefix(l.Name, poolName) != pool:
			c.errorf(v, at+".name", "invalid name %s: pool limit names must start with 'pool'; other names must not",
				quote(l.Name))
		case l.Name == "" && len(n.Content) == 1:
			l.Name = soleName
		case l.Name == "":
			l.Name = namePrefix + strconv.Itoa(i+1)
		}
		if pool && wire.TraitsOf(*l).Permits {
			c.errorf(v, at+".algorithm", "a pool can't limit concurrency; use a policy with a single key for that")
		}
		if pool && l.Keep != 0 {
			c.errorf(v, at+".keep", "usage is kept for each key, so a pool can't have keep; move it to limits")
		}
		if l.Overage {
			c.checkOverage(cmp.Or(findField(v, "overage"), v), at+".overage", *l, pool)
		}
		if l.Credits {
			c.checkCredits(cmp.Or(findField(v, "credits"), v), at+".credits", *l, limits[:i])
		}
		if j, ok := first[l.Name]; ok {
			c.errorf(v, at+".name", "duplicate name %s, also used by %s[%d]", quote(l.Name), path, j)
		} else {
			first[l.Name] = i
		}
	}
	return limits
}

// fieldsOfLimit returns the fields that n may have. A limit copied from a response can have "stated", which is ignored
// because the response also has the zeros.
func fieldsOfLimit(n *yaml.Node) []string {
	if findField(n, "stated") != nil {
		return append(slices.Clip(limitFields), "stated")
	}
	return limitFields
}

// readLimit reads one limit. Its name is "" if the document has none. For a change, base is the limit that it
// changes, whose algorithm and period are the defaults. Otherwise, base is nil.
func (c *checker) readLimit(n *yaml.Node, path string, base *api.Limit) api.Limit {
	l := api.Limit{Algorithm: api.AlgorithmTokenBucket}
	if base != nil {
		l.Algorithm, l.Per = base.Algorithm, base.Per
	}
	fields, ok := c.readMapping(n, path, "{rate: 100, per: 1s}", fieldsOfLimit(n))
	if !ok {
		return l
	}
	if v := fields["name"]; v != nil {
		if s, ok := c.readText(v, path+".name"); ok && !policy.IsNamePart(s) {
			c.errorf(v, path+".name", "invalid name %s: %s", quote(s), policy.NameRule)
		} else {
			l.Name = s
		}
	}
	if v := fields["algorithm"]; v != nil {
		l.Algorithm = c.readChoice(v, path+".algorithm", policy.Algorithms)
	} else if per := fields["per"]; per != nil && (human.IsMonth(per.Value) || per.Value == "1M") {
		l.Algorithm = api.AlgorithmFixedWindow // no other algorithm has months; for 1M, readPer then suggests one
	}
	if v := fields["unit"]; v != nil {
		if l.Unit, ok = c.readText(v, path+".unit"); ok && !policy.IsNamePart(strings.ToLower(l.Unit)) {
			c.errorf(v, path+".unit", "invalid unit %s; use one word, such as tokens or microdollars", quote(l.Unit))
		}
	}
	if v := fields["warn_at"]; v != nil {
		l.WarnAt = c.readWarnAt(v, path+".warn_at")
	}
	if v := fields["headroom"]; v != nil {
		l.Headroom = c.readHeadroom(v, path+".headroom")
	}
	if v := fields["credits"]; v != nil {
		l.Credits = c.readBool(v, path+".credits")
	}
	if v := fields["overage"]; v != nil {
		l.Overage = c.readBool(v, path+".overage")
	}
	if wire.TraitsOf(l).Permits {
		c.readMax(n, path, fields, &l)
	} else if base != nil {
		c.readChangedRate(path, fields, &l)
	} else {
		c.readRate(n, path, fields, &l)
	}
	c.readBilling(path, fields, &l)
	if v := fields["enforcement"]; v != nil {
		switch choice := c.readChoice(v, path+".enforcement", policy.Enforcements[:2]); {
		case choice != api.EnforcementShadow:
		case wire.TraitsOf(l).Permits:
			c.errorf(v, path+".enforcement", "a concurrency limit can't be in shadow mode on its own, "+
				"because callers would need permits; set the enforcement of the whole policy")
		default:
			l.Enforcement = choice
		}
	}
	return l
}

// checkCredits reports why l, which follows the limits before, can't have credits.
func (c *checker) checkCredits(n *yaml.Node, path string, l api.Limit, before []api.Limit) {
	switch {
	case !strings.HasPrefix(path, "limits["):
		c.errorf(n, path, "credits belong to a customer's key, so a pool or an anonymous limit can't have them; "+
			"move them to limits")
	case !wire.TraitsOf(l).Calendar:
		c.errorf(n, path, "credits need an allowance for each window; use algorithm: fixed_window")
	case l.Enforcement != "":
		c.errorf(n, path, "a limit in shadow mode can't spend credits; remove credits or enforcement")
	case policy.HasCredits(&api.Policy{Limits: before}):
		c.errorf(n, path, "a key has one balance, so only one limit can have credits; remove one")
	}
}

const overageNeedsKeep = "overage is billed from the record of usage, so limit %s needs keep; add one, such as keep: 12"

// checkOverage reports why l can't have overage, apart from a missing keep.
func (c *checker) checkOverage(n *yaml.Node, path string, l api.Limit, pool bool) {
	switch {
	case pool:
		c.errorf(n, path, "overage is billed to a key, so a pool can't have it; move it to limits")
	case !wire.TraitsOf(l).Calendar:
		c.errorf(n, path, "overage needs an allowance for each window; use algorithm: fixed_window")
	case l.Enforcement != "":
		c.errorf(n, path, "a limit in shadow mode can't have overage; remove overage or enforcement")
	case l.Headroom != "":
		c.errorf(n, path, "a limit with overage denies nothing, so it can't keep headroom free; remove one")
	}
}

// readBilling reads keep and starts_on.
func (c *checker) readBilling(path string, fields fieldMap, l *api.Limit) {
	const needsCalendar = "algorithm: fixed_window"
	calendar := wire.TraitsOf(*l).Calendar
	if v := fields["keep"]; v != nil && !isZero(v) {
		if calendar {
			l.Keep, _ = c.readWholeNumber(v, path+".keep", api.MaxKeep)
		} else if wire.TraitsOf(*l).Resets {
			c.errorf(v, path+".keep", "keep needs calendar windows; move it to a second limit with %s", needsCalendar)
		} else {
			c.errorf(v, path+".keep", "keep needs windows that end; add %s, or remove it", needsCalendar)
		}
	}
	if v := fields["starts_on"]; v != nil {
		if calendar && l.Per == api.Month {
			l.StartsOn, _ = c.readWholeNumber(v, path+".starts_on", 31)
		} else {
			c.errorf(v, path+".starts_on", "starts_on only works with %s and per: month", needsCalendar)
		}
	}
}

// readMax reads the max of a concurrency limit, and rejects the other algorithms' fields.
func (c *checker) readMax(n *yaml.Node, path string, fields fieldMap, l *api.Limit) {
	for _, name := range []string{"rate", "per", "burst", "warn_at"} {
		if v := fields[name]; v != nil {
			c.errorf(v, path+"."+name, "concurrency limits have no %s; remove it", name)
		}
	}
	v := c.require(n, path, fields, "max",
		"missing; add the number of permits that can be held at the same time, such as 10")
	if v != nil {
		l.Max, _ = c.readWholeNumber(v, path+".max", api.MaxCost)
	}
}

// readRate reads the rate, period and burst of a token bucket or window.
func (c *checker) readRate(n *yaml.Node, path string, fields fieldMap, l *api.Limit) {
	if v := fields["max"]; v != nil {
		c.errorf(v, path+".max", "only concurrency limits have max; use rate and per")
	}
	traits := wire.TraitsOf(*l)
	const missing = "missing; add the tokens per period, such as 100"
	rateOK, perOK := false, false
	if v := fields["rate"]; l.Credits && (v == nil || isZero(v)) { // JSON omits a rate of 0
		rateOK = true
	} else if l.Overage && v != nil && isZero(v) {
		rateOK = true
	} else if v := c.require(n, path, fields, "rate", missing); v != nil {
		l.Rate, rateOK = c.readTokens(v, path+".rate")
	}
	if v := c.require(n, path, fields, "per", "missing; add the length of the period, such as 1s or 24h"); v != nil {
		l.Per, perOK = c.readPer(v, path+".per", traits.Calendar)
	}
	if rateOK && perOK {
		c.checkSpeed(fields["rate"], path+".rate", l.Rate, l.Per)
	}
	v := fields["burst"]
	if !traits.Refills {
		if v != nil {
			c.errorf(v, path+".burst", "only token_bucket limits have burst; remove it")
		}
		return
	}
	l.Burst = l.Rate
	if v != nil {
		l.Burst, _ = c.readWholeNumber(v, path+".burst", api.MaxCost)
	}
}

// readTokens reads a rate above 0.
func (c *checker) readTokens(n *yaml.Node, path string) (tokens int64, ok bool) {
	switch _, err := human.Int(n.Value); {
	case err == human.ErrFraction && strings.ContainsAny(n.Value, "kK"):
		c.errorf(n, path, "must be a whole number, not %s; k means 1000, "+
			"so this leaves a part of a token; round it", clip(n.Value))
	case err == human.ErrFraction:
		c.errorf(n, path, "must be a whole number, not %s; use a longer period instead, "+
			"such as rate: 1 with per: 2s for half a token per second", clip(n.Value))
	default:
		return c.readWholeNumber(n, path, api.MaxCost)
	}
	return 0, false
}

// checkSpeed rejects more than one token per nanosecond, which is the resolution of cluster time.
func (c *checker) checkSpeed(n *yaml.Node, path string, rate int64, per api.Duration) {
	if rate > int64(per) {
		c.errorf(n, path, "%d per %s is too fast; the maximum is 10^9 per second", rate, per)
	}
}

// What to use instead of a fixed window that the calendar doesn't have.
const (
	useFirstUse = "With algorithm: first_use_window, a window can have any length"
	useCredits  = "For an allowance of a year or a quarter, grant credits that expire"
)

var longPeriod = regexp.MustCompile(`(?i)^(\d* *(y|yr|year|annual|q|quarter)|(3|6|12) *(mo|month))(s|ly)?$`)

// readPer reads a period. ok is false for a month, which has no fixed length.
func (c *checker) readPer(n *yaml.Node, path string, calendar bool) (per api.Duration, ok bool) {
	const windows = "use a length that divides a day, such as 1m, 6h or 24h, or 168h for a week, or month"
	isWindow := func(d api.Duration) bool { return day%d == 0 || d%(7*day) == 0 }
	switch isMonth := human.IsMonth(n.Value); {
	case isMonth && calendar:
		return api.Month, false
	case isMonth:
		c.errorf(n, path, "months differ in length, so only a limit with algorithm: fixed_window can use month; "+
			"use that algorithm")
		return 0, false
	case calendar:
		_, err := human.Duration(n.Value)
		if e, ok := errors.AsType[*human.Unclear](err); ok && n.Value == "1M" {
			e.Options = []string{"1m", "month"}
		}
		fits := func(text string) bool {
			v, err := human.Duration(text)
			d := api.Duration(v)
			return text == "month" || err == nil && d >= policy.MinPer && d <= policy.MaxPer && isWindow(d)
		}
		if longPeriod.MatchString(n.Value) {
			c.errorf(n, path, "fixed windows can't last %s; %s. %s", quote(n.Value), windows, useCredits)
			return 0, false
		}
		if advice := adviceFor(err, fits, windows); advice != "" {
			c.errorf(n, path, "invalid duration %s: %s", quote(n.Value), advice)
			return 0, false
		}
	}
	if per, ok = c.readDuration(n, path, policy.MinPer, policy.MaxPer); ok && calendar && !isWindow(per) {
		advice := useFirstUse
		if per >= 90*day {
			advice += ". " + useCredits
		}
		c.errorf(n, path, "fixed windows can't last %s; %s. %s", per, windows, advice)
	}
	return per, ok
}
