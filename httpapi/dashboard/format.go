package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/internal/wire"
)

// templateFuncs returns the functions that templates can call.
func templateFuncs(keyLength int) template.FuncMap {
	isShortened := func(key string) bool { return keyLength > 0 && utf8.RuneCountInString(key) > keyLength }
	short := func(key string) string {
		if isShortened(key) {
			key = string([]rune(key)[:keyLength]) + "…"
		}
		return safetext.Line(showSpaces(key))
	}
	return template.FuncMap{
		"short": short, "isShortened": isShortened, "shortensKeys": func() bool { return keyLength > 0 },
		"safe": safetext.Line, "number": formatNumber, "perSecond": perSecond, "share": percentage,
		"enforced": enforced, "total": totalTakes, "shadows": hasShadowed, "amount": formatAmount,
		"limit": describeLimit, "period": periodName, "policyOf": policyOf, "anonymous": api.Anonymous,
		"capital": capitalize, "event": splitEvent, "gaps": describe.DenialGaps,
		"amounts": formatAmounts, "millis": describe.DurationMS, "list": describe.And[string],
		"latency": formatLatency,
		"blocks":  describe.Blocks, "signed": func(n uint64) int64 { return int64(min(n, math.MaxInt64)) },

		"isShared": overrides.IsShared, "changeTarget": changeTarget, "parseTime": parseTime,
		"layersOf": overrides.Of, "changes": describeChanges,
		"tagOf": tagOf, "leadingTag": leadingTag, "showSpaces": showSpaces, "trimPasted": trimPasted,
		"prefix": func(pattern string) string { return strings.TrimSuffix(pattern, "*") },

		"planLimits": func(p api.Policy, plan string) []api.Limit { return policy.PlanLimits(&p, plan) },
		"spaced":     strings.NewReplacer(",", ", ").Replace,
		"gib":        func(bytes uint64) string { return groupDigits(fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))) },
		"percent":    func(p float64) string { return fmt.Sprintf("%.3f%%", p) },
		"now":        time.Now,
		"today":      func() string { return time.Now().UTC().Format(time.DateOnly) },
		"time":       func(t time.Time) string { return t.UTC().Format("Jan 2, 15:04:05") },
		"parse":      func(s string) (time.Time, error) { return time.Parse(time.RFC3339, s) },
		"json": func(v any) (string, error) {
			b, err := json.Marshal(v)
			return string(b), err
		},
	}
}

// eventText describes an event. The key is separate, so that a page can shorten and isolate it.
type eventText struct{ Before, Key, After string }

func splitEvent(e api.Event) (t eventText) {
	const placeholder = "{key}" // no name or unit has braces
	for _, key := range []*string{&e.Key, &e.Override} {
		if *key != "" {
			t.Key, *key = *key, placeholder
		}
	}
	text := describe.Event(e)
	if e.Type == api.EventWarning {
		plain := describe.Amounts(e.Unit, e.Used, e.Limit)
		text = strings.Replace(text, plain, formatAmounts(e.Unit, e.Used, e.Limit), 1)
	}
	t.Before, t.After, _ = strings.Cut(text, placeholder)
	return t
}

func policyOf(name string) string {
	policy, _ := api.CutAnonymous(name)
	return policy
}

func capitalize(s string) string {
	n := min(1, len(s))
	return strings.ToUpper(s[:n]) + s[n:]
}

// formatNumber formats an integer with commas.
func formatNumber(n any) string { return groupDigits(fmt.Sprint(n)) }

// groupDigits puts commas into the digits at the start of s.
func groupDigits(s string) string {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	for i := digits - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatAmounts is [describe.Amounts] with commas.
func formatAmounts(unit string, amounts ...int64) string {
	parts := strings.SplitN(describe.Amounts(unit, amounts...), " of ", len(amounts))
	for i := range parts {
		parts[i] = groupDigits(parts[i])
	}
	return strings.Join(parts, " of ")
}

func perSecond(perMinute uint64) string {
	if perMinute >= 600 {
		return formatNumber(perMinute / 60)
	}
	return fmt.Sprintf("%.2g", float64(perMinute)/60)
}

func percentage(part, whole uint64) string {
	if whole == 0 {
		return "–"
	}
	return groupDigits(fmt.Sprintf("%.1f%%", 100*float64(part)/float64(whole)))
}

// enforced returns the number of takes that were really denied, without the shadow denials.
func enforced(c api.Counts) uint64 { return c.Denied - c.Shadowed }

// hasShadowed reports whether the chart of t has shadow denials.
func hasShadowed(t api.Traffic) bool {
	return slices.ContainsFunc(t.Points, func(c api.Counts) bool { return c.Shadowed > 0 })
}

// totalTakes returns the number of takes in the last minute.
func totalTakes(t api.Traffic) (sum api.Counts) {
	for _, p := range t.Policies {
		sum.Add(p.Now)
	}
	return sum
}

var periods = map[string]string{"1s": "second", "1m": "minute", "1h": "hour", "24h": "day", "168h": "week"}

func periodName(d api.Duration) string { return cmp.Or(periods[d.String()], d.String()) }

// describeLimit says what a limit allows.
func describeLimit(l api.Limit) string {
	if l.Enforcement == api.EnforcementShadow {
		l.Enforcement = ""
		return describeLimit(l) + " (shadow mode)"
	}
	if l.Overage {
		l.Overage = false
		return describeLimit(l) + ", then overage"
	}
	if l.Credits {
		l.Credits = false
		return describeLimit(l) + ", then credits"
	}
	if share := l.Headroom; share != "" {
		l.Headroom = ""
		return describeLimit(l) + ", with " + share + " headroom"
	}
	rate := formatAmounts(l.Unit, l.Rate)
	switch t := wire.TraitsOf(l); {
	case t.Permits:
		return formatNumber(l.Max) + " at a time"
	case l.StartsOn > 1:
		return fmt.Sprintf("%s per month, starting on day %d", rate, l.StartsOn)
	case t.Calendar:
		return rate + " per calendar " + periodName(l.Per)
	case t.Resets:
		return rate + " per " + periodName(l.Per) + " from first use"
	case t.Window:
		return rate + " in any " + periodName(l.Per)
	case l.Burst != l.Rate:
		return fmt.Sprintf("%s per %s, in bursts of up to %s", rate, periodName(l.Per), formatAmount(l.Unit, l.Burst))
	}
	return rate + " per " + periodName(l.Per)
}

// longNumber matches a number that needs commas, but no duration such as 8760h and no limit's name.
var longNumber = regexp.MustCompile(` \d{4,}([ ,;.]|$)`)

// describeChanges says which fields a contract or a boost sets.
func describeChanges(changes []api.Limit) string {
	withCommas := func(match string) string { return " " + groupDigits(match[1:]) }
	return safetext.Line(longNumber.ReplaceAllStringFunc(describe.Limits(changes), withCommas))
}

// formatAmount formats a number of tokens. Only money needs its unit, because it is converted.
func formatAmount(unit string, n int64) string {
	if strings.HasPrefix(unit, "micro") {
		return formatAmounts(unit, n)
	}
	return formatNumber(n)
}
