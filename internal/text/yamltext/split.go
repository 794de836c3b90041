package yamltext

import (
	"bytes"
	"encoding/json"
	"iter"
)

// document is a part of a file that can be parsed alone.
type document struct {
	text []byte
	line int // of the file, where text begins
}

// documents splits a text without parsing it. That works because YAML allows no value to have "---" as a line.
func documents(text []byte) iter.Seq[document] {
	return func(yield func(document) bool) {
		start, line := 0, 1
		emit := func(end int) bool {
			doc := document{text[start:end], line}
			start, line = end, line+bytes.Count(doc.text, newline)
			return len(doc.text) == 0 || yield(doc)
		}
		if ends := jsonValues(text); len(ends) > 1 {
			for _, end := range ends {
				if !emit(end) {
					break
				}
			}
			return
		}
		at, next := 0, 0 // next is where a document would begin: before its directives, if it has any
		directives := false
		for l := range bytes.Lines(text) {
			if !directives {
				next = at
			}
			switch content := bytes.TrimSpace(l); {
			case startsDocument(l):
				if !emit(next) {
					return
				}
				directives = false
			case bytes.HasPrefix(l, []byte("%YAML")), bytes.HasPrefix(l, []byte("%TAG")):
				directives = true
			case len(content) > 0 && content[0] != '#':
				directives = false
			}
			at += len(l)
		}
		emit(len(text))
	}
}

func startsDocument(line []byte) bool {
	rest, ok := bytes.CutPrefix(line, []byte("---"))
	return ok && (len(rest) == 0 || rest[0] == ' ' || rest[0] == '\t' || rest[0] == '\n')
}

// jsonValues returns where each document ends if text is a series of JSON objects, as jq writes them. If only the
// first few are valid, the rest is one more document, so that its error has the right line.
func jsonValues(text []byte) (ends []int) {
	for end := 0; ; {
		rest := bytes.TrimLeft(text[end:], " \t\n")
		if len(rest) == 0 {
			return ends
		}
		if rest[0] != '{' {
			return nil
		}
		dec := json.NewDecoder(bytes.NewReader(rest[:min(len(rest), MaxDocumentBytes)]))
		if dec.Decode(new(struct{})) != nil {
			return append(ends, len(text))
		}
		end = len(text) - len(rest) + int(dec.InputOffset())
		ends = append(ends, end)
	}
}
