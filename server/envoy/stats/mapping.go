package stats

import (
	"cmp"
	"maps"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v2"
)

// Mapping gives the stats that match a pattern a new name and labels. Both may refer to the pattern's
// groups, as in $1.
type Mapping struct {
	Pattern *regexp.Regexp `yaml:"-"`
	Name    string
	Labels  map[string]string

	// Only for Prometheus.
	Match     string
	MatchType string `yaml:"match_type"`
	Action    string
	Scale     float64
	Histogram struct{ Buckets []float64 } `yaml:"histogram_options"`
}

var reference = regexp.MustCompile(`\$(\d+)`)

// applyMappings returns the first mapping that matches, with its references filled in and with tags as extra labels.
func applyMappings(mappings []Mapping, name string, tags map[string]string) Mapping {
	for _, m := range mappings {
		groups := m.Pattern.FindStringSubmatchIndex(name)
		if groups == nil {
			continue
		}
		expand := func(template string) string {
			return string(m.Pattern.ExpandString(nil, reference.ReplaceAllString(template, "$${$1}"), name, groups))
		}
		labels := map[string]string{}
		maps.Copy(labels, tags)
		for label, template := range m.Labels {
			if value := expand(template); value != "" {
				labels[label] = value
			}
		}
		m.Name, m.Labels = expand(m.Name), labels
		return m
	}
	return Mapping{Name: name, Labels: tags}
}

// parseMappings reads the format of statsd_exporter. That program's own parser no longer accepts timer_type,
// which many files for envoyproxy/ratelimit contain.
func parseMappings(text []byte) (_ []Mapping, err error) {
	var file struct {
		Defaults Mapping
		Mappings []Mapping
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return nil, err
	}
	var globs, expressions []Mapping
	for _, m := range file.Mappings {
		if m.Histogram.Buckets == nil {
			m.Histogram = file.Defaults.Histogram
		}
		list := &expressions
		if cmp.Or(m.MatchType, file.Defaults.MatchType) != "regex" {
			list = &globs
			m.Match = "^" + strings.ReplaceAll(regexp.QuoteMeta(m.Match), `\*`, `([^.]*)`) + "$"
		}
		if m.Pattern, err = regexp.Compile(m.Match); err != nil {
			return nil, err
		}
		*list = append(*list, m)
	}
	return append(globs, expressions...), nil // globs take precedence
}
