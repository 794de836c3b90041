package rules

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3" // unlike v2, it knows the line of each node
)

// Warning is about a part of a file that is ignored, or that doesn't mean what it seems to.
type Warning struct {
	File string
	Line int
	Text string

	voidsLimit bool // [Lint] reports it as an error
}

func (w Warning) String() string { return fmt.Sprintf("%s:%d: %s", w.File, w.Line, w.Text) }

// place is a kind of mapping in a file. Its value completes the sentence "It belongs …".
type place string

const (
	atTop      place = "at the top of the file"
	inRule     place = "in a descriptor"
	inLimit    place = "inside rate_limit"
	inReplaces place = "in an entry of replaces"
)

// places says where each key has an effect, the most common place first.
var places = map[string][]place{
	"domain": {atTop}, "descriptors": {inRule, atTop},

	"key": {inRule}, "value": {inRule}, "rate_limit": {inRule}, "metadata": {inRule},
	"shadow_mode": {inRule}, "quota_mode": {inRule}, "share_threshold": {inRule},
	"detailed_metric": {inRule}, "value_to_metric": {inRule},

	"unit": {inLimit}, "requests_per_unit": {inLimit}, "unlimited": {inLimit}, "replaces": {inLimit},
	"name": {inLimit, inReplaces},

	// Our extensions.
	"rate_limits": {inRule}, "policy": {inRule}, "count_denied": {inRule},
	"algorithm": {inLimit}, "burst": {inLimit},
}

// contents says what kind of mapping a key holds, alone or in a list.
var contents = map[string]place{
	"descriptors": inRule, "rate_limit": inLimit, "rate_limits": inLimit, "replaces": inReplaces,
}

// Lint finds the mistakes that envoyproxy/ratelimit accepts silently, in documents that came from [Parse]. Those that
// void a limit are errors. The others are warnings, so that existing files keep working.
func Lint(docs []Document) (warnings []Warning, err error) {
	for _, d := range docs {
		l := linter{file: d.Name, limitNames: map[string]bool{}}
		for _, other := range docs {
			if other.Domain == d.Domain {
				l.addLimitNames(other.Descriptors)
			}
		}
		l.checkFile(d.text)
		slices.SortFunc(l.warnings, func(a, b Warning) int {
			return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Text, b.Text))
		})
		for _, w := range slices.Compact(l.warnings) { // aliases repeat warnings
			if w.voidsLimit {
				err = errors.Join(err, errors.New(w.String()))
			} else {
				warnings = append(warnings, w)
			}
		}
	}
	return warnings, err
}

// linter collects the warnings about one file.
type linter struct {
	file       string
	limitNames map[string]bool // of the whole domain
	warnings   []Warning
}

// field is a key of a mapping, with its value.
type field struct{ key, value *yaml.Node }

func (f field) isTrue() bool {
	var b bool
	return f.value != nil && f.value.Decode(&b) == nil && b
}

func (l *linter) warnf(line int, format string, args ...any) { l.reportf(false, line, format, args...) }

func (l *linter) reportf(voidsLimit bool, line int, format string, args ...any) {
	l.warnings = append(l.warnings, Warning{l.file, line, fmt.Sprintf(format, args...), voidsLimit})
}

func (l *linter) addLimitNames(rules []*Rule) {
	for _, r := range rules {
		for _, limit := range append([]*Limit{r.Limit}, r.Limits...) {
			if limit != nil {
				l.limitNames[limit.Name] = true
			}
		}
		l.addLimitNames(r.Descriptors)
	}
}

func (l *linter) checkFile(text []byte) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for first := true; ; first = false {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			line := 1
			_, _ = fmt.Sscanf(err.Error(), "yaml: line %d:", &line) // not every error has a line
			l.reportf(!first, line, "part of the file is not valid YAML, and may be ignored (%v)", err)
			return
		case first:
			l.check(doc.Content[0], atTop)
		case !isNull(doc.Content[0]):
			l.reportf(true, doc.Line,
				"this document is ignored, because only the first one is read; move it to its own file")
		}
	}
}

// check looks at a mapping, or at a list of them, and at everything below.
func (l *linter) check(node *yaml.Node, at place) {
	if node = resolve(node); node.Kind != yaml.MappingNode {
		for _, item := range node.Content {
			l.check(item, at)
		}
		return
	}
	fields := l.fields(node)
	for name, f := range fields {
		switch where := places[name]; {
		case where == nil: // Parse rejects it
		case !slices.Contains(where, at):
			l.reportf(isLostLimit(name, at, fields), f.key.Line, "%s is ignored here; it belongs %s", name, where[0])
		case name == "value" && (isNull(f.value) || f.value.Value == ""):
			l.warnf(f.key.Line, "value is read as empty, so the descriptor matches every value")
		case isNull(f.value) && name != "descriptors":
			l.warnf(f.key.Line, "%s is ignored, because it has no value", name)
		case name == "requests_per_unit" || name == "burst":
			l.checkNumber(f)
		case name == "name" && at == inReplaces && !l.limitNames[f.value.Value]:
			l.warnf(f.key.Line, "replaces has no effect, because no limit in this domain is named %q", f.value.Value)
		case contents[name] != "":
			l.check(f.value, contents[name])
		}
	}
	switch at {
	case inRule:
		l.checkRule(fields)
	case inLimit:
		l.checkLimit(node, fields)
	}
}

// isLostLimit reports whether a misplaced field takes a limit with it.
func isLostLimit(name string, at place, fields map[string]field) bool {
	value := fields[name].value
	switch {
	case isNull(value), value.Anchor != "": // an anchor makes it a template for other places
		return false
	case name == "unit", name == "requests_per_unit":
		return at == inRule && !hasLimit(fields)
	}
	return name == "descriptors" || slices.Contains(limitKeys, name)
}

var limitKeys = []string{"rate_limit", "rate_limits", "policy"}

func hasLimit(rule map[string]field) bool {
	return slices.ContainsFunc(limitKeys, func(name string) bool {
		f, ok := rule[name]
		return ok && !isNull(f.value)
	})
}

// fields returns the fields of a mapping, including those that "<<" merges into it. The last one of a name wins.
func (l *linter) fields(mapping *yaml.Node) map[string]field {
	fields, ownLines := map[string]field{}, map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := resolve(pair[0]), resolve(pair[1])
		set := map[string]field{key.Value: {key, value}}
		if key.ShortTag() == "!!merge" {
			set = l.merged(value)
		}
		for name, f := range set {
			if line, ok := ownLines[name]; ok && places[name] != nil {
				losesRule := name == "key" || name == "descriptors" && len(fields[name].value.Content) > 0
				l.reportf(losesRule, line, "%s is overridden, because line %d sets it again", name, key.Line)
			}
			if earlier, ok := fields[name]; ok && name == "rate_limit" && !isNull(f.value) {
				// Parse reads both into one limit.
				f.value = &yaml.Node{Kind: yaml.MappingNode, Line: f.value.Line, Content: slices.Concat(
					[]*yaml.Node{{Kind: yaml.ScalarNode, Tag: "!!merge"}, earlier.value}, f.value.Content)}
			}
			fields[name] = f
		}
		ownLines[key.Value] = key.Line
	}
	return fields
}

// merged returns the fields of the value of "<<". In a list of mappings, the first one wins.
func (l *linter) merged(value *yaml.Node) map[string]field {
	if value.Kind == yaml.MappingNode {
		return l.fields(value)
	}
	fields := map[string]field{}
	for _, item := range slices.Backward(value.Content) {
		maps.Copy(fields, l.merged(resolve(item)))
	}
	return fields
}

// checkNumber warns if a number loses its fraction, or is octal because of a leading zero.
func (l *linter) checkNumber(f field) {
	var read uint32
	written, err := strconv.ParseFloat(strings.ReplaceAll(f.value.Value, "_", ""), 64)
	if err == nil && f.value.Decode(&read) == nil && float64(read) != written {
		l.warnf(f.key.Line, "%s: %s is read as %d", f.key.Value, f.value.Value, read)
	}
}

func (l *linter) checkRule(fields map[string]field) {
	if hasLimit(fields) {
		return
	}
	for _, name := range []string{"shadow_mode", "quota_mode", "detailed_metric", "metadata"} {
		if f, ok := fields[name]; ok && (f.isTrue() || len(f.value.Content) > 0) {
			l.warnf(f.key.Line,
				"%s is ignored, because this descriptor has no limit; nested ones don't inherit it", name)
		}
	}
}

func (l *linter) checkLimit(node *yaml.Node, fields map[string]field) {
	if fields["unlimited"].isTrue() {
		for _, name := range []string{"unit", "requests_per_unit", "algorithm", "burst"} {
			if f, ok := fields[name]; ok {
				l.warnf(f.key.Line, "%s is ignored, because unlimited is true", name)
			}
		}
	} else if f, ok := fields["requests_per_unit"]; !ok || isNull(f.value) {
		l.warnf(node.Line, "this limit has no requests_per_unit, so it is read as 0 and denies every request")
	}
}

func resolve(node *yaml.Node) *yaml.Node { return cmp.Or(node.Alias, node) }

func isNull(node *yaml.Node) bool { return node.ShortTag() == "!!null" }
