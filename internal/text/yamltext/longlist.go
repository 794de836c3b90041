package yamltext

import (
	"bytes"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"
)

// pieceBytes is the size at which a piece of a long list ends, before its next item.
const pieceBytes = 64 << 10

// LongList is a top-level field whose list may make a document too long to parse at once. That works only in block
// style, where the start of an item shows without parsing.
//
// Such a document is checked with an empty list. Then Check gets the items in order, as several short lists.
type LongList struct {
	Field  string // "" if the document itself is the list; its first piece then stands for the document
	Check  Check
	Advice string // is added to the error for a document that is too long and has the field in another form
}

var itemStart = regexp.MustCompile(`^ *-[ \n]`)

// splitRoot is split for a document that is nothing but the list. It returns nil if d is something else.
func splitRoot(d document) []document {
	if first, rest, _ := bytes.Cut(d.text, newline); string(bytes.TrimSpace(first)) == "---" {
		d = document{rest, d.line + 1}
	}
	pieces, after := cutItems(d)
	if len(after.text) > 0 || slices.ContainsFunc(pieces, isTooLong) {
		return nil
	}
	return pieces
}

func isTooLong(d document) bool { return len(d.text) > MaxDocumentBytes }

// split returns a rejected document without the items of its list, and those in pieces. If that doesn't make all parts
// short enough, it returns the rejected document.
func (l *LongList) split(refused *parsed) (*parsed, []document) {
	text := refused.tooLong
	if l.Field == "" {
		if pieces := splitRoot(document{text, refused.line}); pieces != nil {
			return pieces[0].parse(), pieces[1:]
		}
		refused.err.Message += ". " + l.Advice
		return refused, nil
	}
	if bytes.Contains(text, []byte(l.Field)) {
		refused.err.Message += ". " + l.Advice
	}
	field := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(l.Field) + `:(?:[ \t]+(?:#.*)?)?\n`).FindIndex(text)
	if field == nil {
		return refused, nil
	}
	before, fieldLine := text[:field[0]], refused.line+bytes.Count(text[:field[0]], newline)
	pieces, after := cutItems(document{text[field[1]:], fieldLine + 1})
	if len(pieces) == 0 || len(before)+len(after.text) > MaxDocumentBytes || slices.ContainsFunc(pieces, isTooLong) {
		return refused, nil
	}
	rest := document{slices.Concat(before, []byte(l.Field+": []\n"), after.text), refused.line}.parse()
	rest.text = nil // its lines are not those of the file, so nothing may look for other causes in it
	removed := after.line - fieldLine - 1
	if rest.err != nil {
		if rest.err.Line > fieldLine {
			rest.err.Line += removed
		}
		return rest, nil
	}
	isField := func(n *yaml.Node) bool { return n.Line == fieldLine && n.Value == l.Field }
	if len(rest.roots) != 1 || rest.roots[0].Style&yaml.FlowStyle != 0 ||
		!slices.ContainsFunc(rest.roots[0].Content, isField) { // the line is part of some value
		return refused, nil
	}
	moveDownAfter(rest.roots[0], fieldLine, removed)
	return rest, pieces
}

// cutItems returns the block list at the start of d in pieces, and what follows it. There are no pieces if d starts
// with something else.
func cutItems(d document) (pieces []document, after document) {
	var dash []byte // with the indentation of the items
	start, startLine, at, line := 0, d.line, 0, d.line
	for l := range bytes.Lines(d.text) {
		if content := bytes.TrimSpace(l); len(content) > 0 && content[0] != '#' {
			if dash == nil {
				if dash = bytes.TrimRight(itemStart.Find(l), " \n"); len(dash) == 0 {
					return nil, d
				}
			}
			isItem := bytes.HasPrefix(l, dash) && itemStart.Match(l)
			if !isItem && l[0] != ' ' && l[0] != '\t' {
				break
			}
			if isItem && at-start >= pieceBytes {
				pieces, start, startLine = append(pieces, document{d.text[start:at], startLine}), at, line
			}
		}
		at, line = at+len(l), line+1
	}
	if dash == nil {
		return nil, d
	}
	return append(pieces, document{d.text[start:at], startLine}), document{d.text[at:], line}
}

// moveDownAfter is like moveDown, but only for the nodes after a line.
func moveDownAfter(n *yaml.Node, line, lines int) {
	if n.Line > line {
		n.Line += lines
	}
	for _, child := range n.Content {
		moveDownAfter(child, line, lines)
	}
}
