package policydoc

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/yamltext"
	"github.com/rlstore/rlstore/internal/util/nearest"
)

// maxErrors limits the errors reported for one document.
const maxErrors = 100

// checker reads documents and collects their errors.
type checker struct {
	longList     *yamltext.LongList // nil unless the text is a file
	acceptsLists bool               // a list in a file counts as one document for each item

	policy  OverridesOf // the policy whose overrides are being read; nil if it is unknown
	explain Explainer   // nil if its stored overrides are unknown

	errs  []api.FieldError
	trial bool // the document is a corrected copy; see [yamltext.Check]
}

// firstLine is the position of errors about a whole document or file.
var firstLine = &yaml.Node{Line: 1}

func (c *checker) errorf(n *yaml.Node, path, format string, args ...any) {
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
		message := fmt.Sprintf("and %d more errors", more)
		if len(c.errs) >= yamltext.MaxErrors {
			message = fmt.Sprintf("and at least %d more errors", more)
		}
		c.errs = append(c.errs[:maxErrors:maxErrors], api.FieldError{Line: c.errs[maxErrors].Line, Message: message})
	}
	return c.errs
}

// checkPlain adds an error and returns false if n uses a YAML feature that JSON lacks.
func (c *checker) checkPlain(n *yaml.Node, path string) bool {
	switch {
	case n.Kind == yaml.AliasNode:
		c.errorf(n, path, "YAML aliases are not supported; write out the value")
	case n.Anchor != "":
		c.errorf(n, path, "YAML anchors are not supported; remove &%s", clip(n.Anchor))
	case n.Style&yaml.TaggedStyle != 0:
		c.errorf(n, path, "YAML tags are not supported; remove %s", clip(n.Tag))
	default:
		return true
	}
	return false
}

// fieldMap holds a mapping's values by name. A nil value means that the field is present, but has already been
// reported as invalid.
type fieldMap map[string]*yaml.Node

// readMapping returns the fields of n. It reports unknown and repeated fields, and leaves them out. ok is false
// if n is not a mapping.
func (c *checker) readMapping(n *yaml.Node, path, example string, known []string) (fields fieldMap, ok bool) {
	if !c.checkPlain(n, path) {
		return nil, false
	}
	if n.Kind != yaml.MappingNode {
		c.errorf(n, path, "must be a mapping such as %s, not %s", example, kindOf(n))
		return nil, false
	}
	fields = make(fieldMap, len(known))
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		for ; i+3 < len(n.Content) && continuesNumber(value, n.Content[i+2], n.Content[i+3]); i += 2 {
			value = new(*value) // a mapping may be read twice
			value.Value += "," + n.Content[i+2].Value
		}
		if !c.checkPlain(key, path) {
			continue
		}
		if key.Kind != yaml.ScalarNode {
			c.errorf(key, path, "field names must be text, not %s", kindOf(key))
			continue
		}
		name := key.Value
		at := joinPath(path, clip(name))
		if seen[name] {
			c.errorf(key, at, "duplicate field; %s", duplicateAdvice(n, path))
			continue
		}
		seen[name] = true
		switch {
		case name == "<<":
			c.errorf(key, at, "YAML merge keys are not supported; write out the fields")
		case slices.Contains(known, "limits") && (name == "rate" || name == "per" || name == "burst"):
			c.errorf(key, at, "put this field under limits, as in limits: [{rate: 100, per: 1s, burst: 200}]")
			if _, ok := fields["limits"]; !ok {
				fields["limits"] = nil // don't also report it as missing
			}
		case !slices.Contains(known, name):
			meant := nearest.Word(clip(name), known)
			if meant == "" {
				c.errorf(key, at, "unknown field %s; use %s", quote(name), describe.Or(known))
				continue
			}
			c.errorf(key, at, "unknown field %s; did you mean %s?", quote(name), meant)
			if fields[meant] == nil && c.checkPlain(value, at) { // don't also report the intended field as missing
				fields[meant] = value
			}
		case c.checkPlain(value, at):
			fields[name] = value
		default:
			fields[name] = nil
		}
	}
	return fields, true
}

// duplicateAdvice says what to do about a repeated field of n. Without its dash, an item joins the one before it.
func duplicateAdvice(n *yaml.Node, path string) string {
	isItem := strings.HasSuffix(path, "]") || path == "" && n.Column > 1 // a file can be a list, too
	if isItem && n.Style&yaml.FlowStyle == 0 {
		return "begin each item of a list with a dash, or remove one of the fields"
	}
	return "remove one of them"
}

// continuesNumber reports whether YAML has split a number at a comma: it reads {rate: 1,000} as rate: 1 and a field
// named 000 without a value.
func continuesNumber(number, nextKey, nextValue *yaml.Node) bool {
	startsWithDigit := func(n *yaml.Node) bool {
		return n.Kind == yaml.ScalarNode && n.Style == 0 && n.Value != "" && n.Value[0] >= '0' && n.Value[0] <= '9'
	}
	return startsWithDigit(number) && startsWithDigit(nextKey) && nextValue.ShortTag() == "!!null" &&
		nextKey.Line == number.Line && nextKey.Column == number.Column+len(number.Value)+1 && len(number.Value) < 30
}

// require returns a field of the mapping n, or nil if it is invalid or missing. If it is missing, require
// reports message.
func (c *checker) require(n *yaml.Node, path string, f fieldMap, field, message string) *yaml.Node {
	v, ok := f[field]
	if !ok {
		c.errorf(n, joinPath(path, field), "%s", message)
	}
	return v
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

func joinPath(path, field string) string {
	if path == "" {
		return field
	}
	return path + "." + field
}

// clip shortens text from a document so that it fits into a message.
func clip(s string) string {
	const maxBytes = 80
	if len(s) <= maxBytes {
		return strings.ToValidUTF8(s, "\uFFFD")
	}
	return strings.ToValidUTF8(s[:maxBytes], "") + "…"
}

func quote(s string) string { return strconv.Quote(clip(s)) }

// advise adds text to the last error.
func (c *checker) advise(text string) { c.errs[len(c.errs)-1].Message += text }

// addProblem adds err, which is an [*api.Problem] or nil.
func (c *checker) addProblem(n *yaml.Node, path string, err error) {
	if err != nil {
		c.errorf(n, path, "%s", api.AsProblem(err).Detail)
	}
}
