package policy

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/nearest"
)

// maxErrors limits the errors reported for one document.
const maxErrors = 100

// checker reads documents and collects their errors.
type checker struct {
	errs   []api.FieldError
	inline bool // the text is part of a request, so line numbers mean nothing to the caller
}

// firstLine is the position of errors about a whole document or file.
var firstLine = &yaml.Node{Line: 1}

func (c *checker) add(n *yaml.Node, path, format string, args ...any) {
	line := 0
	if n != nil {
		line = n.Line
	}
	c.errs = append(c.errs, api.FieldError{Line: line, Path: path, Message: fmt.Sprintf(format, args...)})
}

// errors returns the errors, sorted by line. After [maxErrors], it only says how many more
// there are.
func (c *checker) errors() []api.FieldError {
	slices.SortStableFunc(c.errs, func(a, b api.FieldError) int { return a.Line - b.Line })
	if more := len(c.errs) - maxErrors; more > 0 {
		c.errs = append(c.errs[:maxErrors:maxErrors], api.FieldError{
			Line: c.errs[maxErrors].Line, Message: fmt.Sprintf("and %d more errors", more),
		})
	}
	return c.errs
}

// plain reports whether n uses no YAML feature that JSON lacks. If it does, plain adds an error.
func (c *checker) plain(n *yaml.Node, path string) bool {
	switch {
	case n.Kind == yaml.AliasNode:
		c.add(n, path, "YAML aliases are not supported; write out the value")
	case n.Anchor != "":
		c.add(n, path, "YAML anchors are not supported; remove &%s", clip(n.Anchor))
	case n.Style&yaml.TaggedStyle != 0:
		c.add(n, path, "YAML tags are not supported; remove %s", clip(n.Tag))
	default:
		return true
	}
	return false
}

// mapping returns the fields of n by name. A field whose value is not plain is nil. Unknown and
// repeated fields are reported and left out. ok is false if n is not a mapping.
func (c *checker) mapping(n *yaml.Node, path, example string, known []string) (fields map[string]*yaml.Node, ok bool) {
	if !c.plain(n, path) {
		return nil, false
	}
	if n.Kind != yaml.MappingNode {
		c.add(n, path, "must be a mapping such as %s, not %s", example, kindOf(n))
		return nil, false
	}
	fields = make(map[string]*yaml.Node, len(known))
	lines := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if !c.plain(key, path) {
			continue
		}
		if key.Kind != yaml.ScalarNode {
			c.add(key, path, "field names must be text, not %s", kindOf(key))
			continue
		}
		name := key.Value
		at := join(path, clip(name))
		if first, seen := lines[name]; seen {
			where := fmt.Sprintf(", also set on line %d", first)
			if c.inline {
				where = ""
			}
			c.add(key, at, "duplicate field%s", where)
			continue
		}
		lines[name] = key.Line
		switch {
		case name == "<<":
			c.add(key, at, "YAML merge keys are not supported; write out the fields")
		case !slices.Contains(known, name):
			meant := nearest.Word(clip(name), known)
			if meant == "" {
				c.add(key, at, "unknown field %s; use %s", quote(name), strings.Join(known, ", "))
				continue
			}
			c.add(key, at, "unknown field %s; did you mean %s?", quote(name), meant)
			if fields[meant] == nil && c.plain(value, at) { // so that it isn't missing, too
				fields[meant] = value
			}
		case c.plain(value, at):
			fields[name] = value
		default:
			fields[name] = nil
		}
	}
	return fields, true
}

// text returns the string in n.
func (c *checker) text(n *yaml.Node, path string) (string, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.add(n, path, "must be text, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.add(n, path, noValue)
	case n.ShortTag() != "!!str":
		c.add(n, path, "must be text, not %s; put it in quotes", kindOf(n))
	default:
		return n.Value, true
	}
	return "", false
}

const noValue = "missing value; add one or remove the field"

var (
	digits = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)
	days   = regexp.MustCompile(`^[0-9]+d$`)
)

const quotedStyle = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle

// whole returns the whole number in n, which must be 1 to limit.
func (c *checker) whole(n *yaml.Node, path string, limit int64) (int64, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.add(n, path, "must be a whole number, not %s", kindOf(n))
	case n.Style&quotedStyle != 0 && digits.MatchString(n.Value):
		c.add(n, path, "must be a number, not text; remove the quotes")
	case n.ShortTag() == "!!null":
		c.add(n, path, noValue)
	case n.Style&quotedStyle != 0 || !digits.MatchString(n.Value):
		c.add(n, path, "must be a whole number such as 100, not %s", quote(n.Value))
	default:
		v, err := strconv.ParseInt(n.Value, 10, 64)
		if err == nil && v >= 1 && v <= limit {
			return v, true
		}
		c.add(n, path, "must be 1 to %d, not %s", limit, clip(n.Value))
	}
	return 0, false
}

// duration returns the duration in n, which must be low to high.
func (c *checker) duration(n *yaml.Node, path string, low, high api.Duration) (api.Duration, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.add(n, path, "must be a duration such as 1s or 24h, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.add(n, path, noValue)
	case digits.MatchString(n.Value):
		c.add(n, path, "missing unit; write %ss or %sms, for example", clip(n.Value), clip(n.Value))
	case days.MatchString(n.Value):
		c.add(n, path, "days aren't supported; write hours, such as 24h")
	case n.Value == "month":
		c.add(n, path, "only fixed_window limits can use month; write a duration such as 24h")
	default:
		v, err := time.ParseDuration(n.Value)
		if err != nil {
			c.add(n, path, "invalid duration %s; write one such as 500ms, 1m30s or 24h", quote(n.Value))
		} else if d := api.Duration(v); d < low || d > high {
			c.add(n, path, "must be %s to %s, not %s", low, high, d)
		} else {
			return d, true
		}
	}
	return 0, false
}

// choice lists the values of a field. The first is the default.
type choice []string

func (ch choice) byDefault() string { return ch[0] }

// pick returns the value in n, or the default if it is invalid.
func (c *checker) pick(n *yaml.Node, path string, ch choice) string {
	s, ok := n.Value, true // also if it is a number or true, because quotes would not help
	if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		s, ok = c.text(n, path)
	}
	switch {
	case !ok:
	case slices.Contains(ch, s):
		return s
	default:
		c.add(n, path, "invalid %s %s; use %s", path[strings.LastIndexByte(path, '.')+1:], quote(s), strings.Join(ch, ", "))
	}
	return ch.byDefault()
}

// kindOf describes the type of n in messages.
func kindOf(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	case yaml.AliasNode:
		return "an alias"
	}
	switch n.ShortTag() {
	case "!!null":
		return "null"
	case "!!bool":
		return "true or false"
	case "!!int", "!!float":
		return "a number"
	case "!!timestamp":
		return "a date"
	}
	return "text"
}

func join(path, field string) string {
	if path == "" {
		return field
	}
	return path + "." + field
}

// clip shortens text from a document so that it fits into a message.
func clip(s string) string {
	const most = 80
	if len(s) <= most {
		return strings.ToValidUTF8(s, "\uFFFD")
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

func quote(s string) string { return strconv.Quote(clip(s)) }
