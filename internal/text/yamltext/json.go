package yamltext

import (
	"bytes"
	"encoding/json/jsontext"
	"io"

	"go.yaml.in/yaml/v3"
)

// ParseJSON returns the syntax tree of a JSON object or list, or nil if text is something else or too large.
func ParseJSON(text []byte) *yaml.Node {
	if len(text) > MaxDocumentBytes {
		return nil
	}
	return document{text, 1}.parseJSON()
}

// parseJSON returns the syntax tree of a document that is a JSON object or list, or else nil. The YAML library would
// be ten times slower, and rejects some JSON, such as \/ and surrogate pairs.
func (d document) parseJSON() *yaml.Node {
	body := bytes.TrimPrefix(d.text, []byte("---"))
	if start := bytes.TrimLeft(body, " \t\n"); len(start) == 0 || start[0] != '{' && start[0] != '[' {
		return nil
	}
	// The checks report duplicates, with their lines.
	r := jsonReader{body, jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true)), d.line, 0}
	root := r.readValue()
	if _, err := r.dec.ReadToken(); err != io.EOF {
		return nil
	}
	return root
}

type jsonReader struct {
	text   []byte
	dec    *jsontext.Decoder
	line   int // of the file, at offset
	offset int64
}

// readValue returns nil after a syntax error.
func (r *jsonReader) readValue() *yaml.Node {
	token, err := r.dec.ReadToken()
	if err != nil {
		return nil
	}
	end := r.dec.InputOffset() // no token has a line break
	r.line, r.offset = r.line+bytes.Count(r.text[r.offset:end], newline), end
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: r.line}
	var last jsontext.Kind
	switch token.Kind() {
	case '{':
		n.Kind, n.Style, last = yaml.MappingNode, yaml.FlowStyle, '}'
	case '[':
		n.Kind, n.Style, last = yaml.SequenceNode, yaml.FlowStyle, ']'
	case '"':
		n.Style = yaml.DoubleQuotedStyle
		fallthrough
	default:
		n.Value = token.String()
		return n
	}
	for r.dec.PeekKind() != last {
		child := r.readValue()
		if child == nil {
			return nil
		}
		n.Content = append(n.Content, child)
	}
	_, _ = r.dec.ReadToken() // it has been peeked at
	return n
}
