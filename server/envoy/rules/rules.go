// Package rules reads the configuration of envoyproxy/ratelimit, from files or over xDS, and finds the rule
// for a descriptor. It keeps that service's error messages, because people search logs for them.
package rules

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Config maps each domain to its root rule. It never changes once it is built.
type Config map[string]*Rule

// Document is a file or an xDS resource.
type Document struct {
	Name        string `yaml:"-"`
	Domain      string
	Descriptors []*Rule

	text []byte // the content of a file, for [Lint]
}

// Rule matches one entry of a descriptor.
type Rule struct {
	Key, Value     string
	Limit          *Limit   `yaml:"rate_limit"` // [Build] moves it to Limits
	Limits         []*Limit `yaml:"rate_limits"`
	Policy         string
	CountDenied    bool `yaml:"count_denied"` // charge the hits, and record them as usage, even if the request is denied
	ShadowMode     bool `yaml:"shadow_mode"`
	QuotaMode      bool `yaml:"quota_mode"`
	DetailedMetric bool `yaml:"detailed_metric"`
	ValueToMetric  bool `yaml:"value_to_metric"`
	ShareThreshold bool `yaml:"share_threshold"`
	Metadata       Metadata
	Descriptors    []*Rule

	Path     string `yaml:"-"` // such as shop.user_vip*.action
	StatPath string `yaml:"-"` // Path as it appears in the names of stats

	options Options

	pattern  *regexp.Regexp // nil if Value has no *
	children map[entry]*Rule
	patterns []*Rule // the children with a pattern, in file order
}

// entry is one key and value of a descriptor. An empty value matches any value.
type entry struct{ key, value string }

// Options change the meaning of all rules.
type Options struct {
	MergeDomains   bool  // several documents may define the same domain
	CalendarMonths bool  // a month is a calendar month in UTC instead of 30 days
	WeekStart      uint8 // see [ParseWeekStart]
	SanitizeDots   bool  // in the names of stats, the dots in keys and values become underscores
}

// statPart returns the part of a stat's name that stands for one entry.
func (o Options) statPart(key, value string) string {
	if o.SanitizeDots {
		return strings.ReplaceAll(compositeKey(key, value), ".", "_")
	}
	return compositeKey(key, value)
}

// Build checks documents and takes ownership of them.
func Build(docs []Document, options Options) (Config, error) {
	c := Config{}
	for _, d := range docs {
		switch {
		case d.Domain == "":
			return nil, fmt.Errorf("%s: config file cannot have empty domain", d.Name)
		case c[d.Domain] == nil:
			c[d.Domain] = &Rule{Path: d.Domain, StatPath: d.Domain, options: options}
		case !options.MergeDomains:
			return nil, fmt.Errorf("%s: duplicate domain '%s' in config file", d.Name, d.Domain)
		}
		if err := c[d.Domain].add(d.Descriptors); err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	return c, nil
}

func (r *Rule) add(children []*Rule) error {
	if r.children == nil {
		r.children = map[entry]*Rule{}
	}
	for _, child := range children {
		id := entry{child.Key, child.Value}
		child.Path = r.Path + "." + compositeKey(child.Key, child.Value)
		child.StatPath = r.StatPath + "." + r.options.statPart(child.Key, child.Value)
		child.options = r.options
		if r.children[id] != nil {
			return fmt.Errorf("duplicate descriptor composite key '%s'", child.Path)
		}
		r.children[id] = child
		if err := child.prepare(); err != nil {
			return err
		}
		if child.pattern != nil {
			r.patterns = append(r.patterns, child)
		}
	}
	return nil
}

// prepare checks r and its descendants, and fills in their derived fields.
func (r *Rule) prepare() (err error) {
	if r.Limit != nil {
		r.Limits, r.Limit = slices.Insert(r.Limits, 0, r.Limit), nil
	}
	switch {
	case r.Key == "":
		return errors.New("descriptor has empty key")
	case r.Policy != "" && len(r.Limits) > 0:
		return fmt.Errorf("'%s' has both a policy and a rate limit; remove one of them", r.Path)
	case r.Policy != "" && policy.CheckName(strings.TrimSuffix(r.Policy, api.Anonymous(""))) != nil:
		return fmt.Errorf("invalid policy name '%s'", r.Policy)
	case r.CountDenied && r.Policy == "" && len(r.Limits) == 0:
		return fmt.Errorf("'%s' has count_denied, but no policy or limit; add one, or remove count_denied", r.Path)
	case strings.Contains(r.Value, "*"):
		expr := `(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(r.Value), `\*`, `.*`) + `$`
		if r.pattern, err = regexp.Compile(expr); err != nil {
			return err
		}
	case r.ShareThreshold:
		return fmt.Errorf("share_threshold can only be used with wildcard values (containing '*'), but found key '%s'",
			compositeKey(r.Key, r.Value))
	}
	taken := map[string]bool{}
	for _, l := range r.Limits {
		if err := l.prepare(r.options); err != nil {
			return err
		}
		for taken[l.KeySuffix] { // two limits of the same kind must not charge one bucket twice
			l.KeySuffix += "+"
		}
		taken[l.KeySuffix] = true
	}
	return r.add(r.Descriptors)
}

func compositeKey(key, value string) string {
	if value == "" {
		return key
	}
	return key + "_" + value
}

// Rules returns all rules, sorted by path.
func (c Config) Rules() []*Rule {
	all := slices.Collect(maps.Values(c))
	for i := 0; i < len(all); i++ {
		all = slices.AppendSeq(all, maps.Values(all[i].children))
	}
	slices.SortFunc(all, func(a, b *Rule) int { return strings.Compare(a.Path, b.Path) })
	return all
}

// Print writes one line per limit.
func (c Config) Print(w io.Writer) {
	const format = "%s: %s, shadow_mode: %t, quota_mode: %t\n"
	for _, r := range c.Rules() {
		var counts string
		if r.CountDenied {
			counts = ", count_denied: true"
		}
		for _, l := range r.Limits {
			fmt.Fprintf(w, format, r.Path, l.String()+counts, r.ShadowMode, r.QuotaMode)
		}
		if r.Policy != "" {
			fmt.Fprintf(w, format, r.Path, "policy="+r.Policy+counts, r.ShadowMode, r.QuotaMode)
		}
	}
}

// Source delivers configurations.
type Source interface {
	// Watch calls load with the first configuration and after each change, until ctx ends.
	Watch(ctx context.Context, log *slog.Logger, load Loader)
}

// Loader receives documents, or the reason why they can't be read. It returns an error if it rejects them.
type Loader func([]Document, error) error
