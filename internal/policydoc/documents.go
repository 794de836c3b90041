package policydoc

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"
)

// eachDocument calls fn with the root of each document that is not empty. It stops at the
// first syntax error.
func (c *checker) eachDocument(text []byte, fn func(*yaml.Node)) {
	dec := yaml.NewDecoder(bytes.NewReader(joinSurrogates(text)))
	for {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			line, message := syntaxError(text, err)
			if strings.Contains(message, "expected '-' indicator") || strings.Contains(message, "expected key") {
				message += "; check the indentation of this line and the following lines"
			}
			c.errorf(&yaml.Node{Line: line}, "", "invalid YAML or JSON: %s", message)
			return
		}
		if len(doc.Content) == 1 && !isEmpty(doc.Content[0]) {
			fn(doc.Content[0])
		}
	}
}

// jsonEscape matches a surrogate pair, or an escaped backslash, which may come before a "u".
var jsonEscape = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..`)

// joinSurrogates turns JSON into valid YAML. JSON uses surrogate pairs to escape characters such as emoji, and YAML
// rejects them.
func joinSurrogates(text []byte) []byte {
	if !json.Valid(text) {
		return text
	}
	return jsonEscape.ReplaceAllFunc(text, func(escape []byte) []byte {
		var high, low rune
		if _, err := fmt.Sscanf(string(escape), `\u%4x\u%4x`, &high, &low); err != nil {
			return escape
		}
		return fmt.Appendf(nil, `\U%08x`, utf16.DecodeRune(high, low))
	})
}

// readSingle calls read with the only document in text. kind is "policy" or "override".
func (c *checker) readSingle(text []byte, kind string, read func(*yaml.Node)) {
	if len(text) > maxDocumentBytes {
		c.errorf(firstLine, "", "the document is %d bytes; the maximum is %d", len(text), maxDocumentBytes)
		return
	}
	var docs []*yaml.Node
	c.eachDocument(text, func(n *yaml.Node) { docs = append(docs, n) })
	switch {
	case len(c.errs) > 0:
	case len(docs) == 0:
		c.errorf(firstLine, "", "the document is empty; it must contain one %s", kind)
	default:
		read(docs[0])
		for _, n := range docs[1:] {
			c.errorf(n, "", "only one %s is allowed here", kind)
		}
	}
}

// readFile calls read with each document in a file. read returns the value of the given field, which
// identifies the document and must be unique in the file.
func (c *checker) readFile(file []byte, field string, read func(*yaml.Node) (name string)) {
	if len(file) > maxFileBytes {
		c.errorf(firstLine, "", "the file is %d bytes; the maximum is %d", len(file), maxFileBytes)
		return
	}
	lines := map[string]int{} // by name
	c.eachDocument(file, func(n *yaml.Node) {
		before := len(c.errs)
		name := read(n)
		if len(c.errs) > before {
			return
		}
		if first, ok := lines[name]; ok {
			c.errorf(n, field, "duplicate %s %s, also defined on line %d", field, quote(name), first)
			return
		}
		lines[name] = n.Line
	})
	if len(lines) == 0 && len(c.errs) == 0 {
		c.errorf(firstLine, "", "the file is empty")
	}
}

// splitLines returns the lines of text, by YAML's rules. There is at least one.
func splitLines(text []byte) []string {
	return strings.Split(strings.TrimSuffix(lineBreaks.Replace(string(text)), "\n"), "\n")
}

// lineBreaks turns all line breaks of YAML into "\n".
var lineBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028", "\n", "\u2029", "\n")

// isEmpty reports whether a document has no content. An explicit null is content.
func isEmpty(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Value == "" && n.Style&(quotedStyle|yaml.TaggedStyle) == 0 && n.Anchor == ""
}

var (
	yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)
	// The library's scanner counts lines from 1, its parser from 0. These errors are the parser's.
	fromParser = regexp.MustCompile(`^(did not find expected ('-'|key|',' or|node content|<)|` +
		`found (undefined tag handle|duplicate %|incompatible))`)
	noToken  = regexp.MustCompile(`^found (a tab )?character that`)
	noAnchor = regexp.MustCompile(`^unknown anchor '(.*)' referenced`)
)

// syntaxError splits the library's error into line and message. The line may be where the
// broken mapping or list begins.
func syntaxError(text []byte, err error) (line int, message string) {
	lines := splitLines(text)
	message = yamlLine.ReplaceAllString(err.Error(), "")
	if m := noAnchor.FindStringSubmatch(message); m != nil {
		before, _, _ := strings.Cut(string(text), "*"+m[1])
		line = min(1+strings.Count(before, "\n"), len(lines))
		return line, "alias *" + clip(m[1]) + " has no anchor; write out the value"
	}
	line = 1
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil && m[1] != "" {
		line, _ = strconv.Atoi(m[1]) // the pattern allows only digits
		if fromParser.MatchString(message) {
			line++
		}
	}
	line = min(line, len(lines)) // if the text ends too early, the library reports the line after it
	if noToken.MatchString(message) && strings.Contains(lines[line-1], "\t") {
		message = "indent with spaces, not tabs"
	}
	return line, clip(message)
}
