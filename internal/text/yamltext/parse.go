package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3" // v4 rejects some files that v3 reads, such as [a]#note, and reports other lines

	"github.com/rlstore/rlstore/api"
)

// result is the outcome of parsing and checking a document.
type result struct {
	errs   []api.FieldError
	broken bool // the last error is a syntax error
}

// parsed is a document with its syntax trees. Corrections can turn one document into several.
type parsed struct {
	document
	roots []*yaml.Node
	err   *api.FieldError // the syntax error after roots, if any

	tooLong []byte // the text, if it was rejected for its size
}

func (p *parsed) check(check Check, trial bool) (r result) {
	for _, root := range p.roots {
		r.errs = append(r.errs, check(root, trial)...)
	}
	if p.err != nil {
		r.errs, r.broken = append(r.errs, *p.err), true
	}
	return r
}

func (d document) parse() *parsed {
	p := &parsed{document: d}
	if len(d.text) > MaxDocumentBytes {
		p.err = &api.FieldError{Line: d.line, Message: fmt.Sprintf("the document is %d bytes; the maximum is %d. "+
			"Split it into documents, with a line of --- between them", len(d.text), MaxDocumentBytes)}
		p.tooLong, p.text = d.text, nil // so that nothing looks for other causes in it
		return p
	}
	if root := d.parseJSON(); root != nil {
		p.roots = []*yaml.Node{root}
		return p
	}
	dec := yaml.NewDecoder(bytes.NewReader(d.text))
	for {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return p
		}
		if err != nil {
			line, message := syntaxError(string(d.text), err)
			p.err = &api.FieldError{Line: d.line - 1 + line, Message: "invalid YAML or JSON: " + message}
			return p
		}
		if len(doc.Content) == 1 && !isEmpty(doc.Content[0]) {
			moveDown(doc.Content[0], d.line-1)
			p.roots = append(p.roots, doc.Content[0])
		}
	}
}

// batchBytes is how much text [parseAll] parses ahead: enough to keep several cores busy, while its trees stay small.
const batchBytes = 128 << 10

// parseAll yields the documents of a text in order. It parses them in parallel, because that takes most of the time.
func parseAll(text []byte) iter.Seq[*parsed] {
	return func(yield func(*parsed) bool) {
		var batch []document
		size := 0
		flush := func() bool {
			results := make([]*parsed, len(batch))
			workers := max(1, min(len(batch), runtime.GOMAXPROCS(0)))
			work := func(worker int) {
				from, to := len(batch)*worker/workers, len(batch)*(worker+1)/workers
				parseRun(batch[from:to], results[from:to])
			}
			var wg sync.WaitGroup
			for worker := 1; worker < workers; worker++ {
				wg.Go(func() { work(worker) })
			}
			work(0)
			wg.Wait()
			batch, size = batch[:0], 0
			return !slices.ContainsFunc(results, func(p *parsed) bool { return !yield(p) })
		}
		for doc := range documents(text) {
			batch = append(batch, doc)
			if size += len(doc.text); size >= batchBytes && !flush() {
				return
			}
		}
		flush()
	}
}

// parseRun parses consecutive documents. It first tries them as one text, because setting up the library's parser
// takes longer than parsing a small document.
func parseRun(docs []document, results []*parsed) {
	var roots []*yaml.Node
	isJSON := func(d document) bool { return d.parseJSON() != nil }
	if len(docs) > 1 && !slices.ContainsFunc(docs, isJSON) {
		run := document{line: docs[0].line}
		for _, d := range docs {
			run.text = append(run.text, d.text...)
		}
		// An alias would find the anchor of an earlier document.
		if p := run.parse(); p.err == nil && !bytes.Contains(run.text, []byte("&")) {
			roots = p.roots
		}
	}
	for i, d := range docs {
		if roots == nil {
			results[i] = d.parse()
			continue
		}
		n := 0
		for n < len(roots) && (i+1 == len(docs) || roots[n].Line < docs[i+1].line) {
			n++
		}
		results[i], roots = &parsed{document: d, roots: roots[:n]}, roots[n:]
	}
}

// moveDown turns lines of a document into lines of its file.
func moveDown(n *yaml.Node, lines int) {
	n.Line += lines
	for _, child := range n.Content {
		moveDown(child, lines)
	}
}

// isEmpty reports whether a document has no content. An explicit null is content.
func isEmpty(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Value == "" && n.Style == 0 && n.Anchor == ""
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
func syntaxError(text string, err error) (line int, message string) {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	message = yamlLine.ReplaceAllString(err.Error(), "")
	if m := noAnchor.FindStringSubmatch(message); m != nil {
		before, _, _ := strings.Cut(text, "*"+m[1])
		line = min(1+strings.Count(before, "\n"), len(lines))
		return line, fmt.Sprintf("alias *%.80s has no anchor; write out the value", m[1])
	}
	line = 1
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil && m[1] != "" {
		line, _ = strconv.Atoi(m[1]) // the pattern allows only digits
		if fromParser.MatchString(message) {
			line++
		}
	}
	line = min(line, len(lines)) // if the text ends too early, the library reports the line after it
	switch {
	case strings.Contains(message, "a tab character"): // the library reports where the value before it begins
		for line < len(lines) && !tabIndent.MatchString(lines[line-1]) {
			line++
		}
		return line, useSpaces
	case noToken.MatchString(message) && strings.Contains(lines[line-1], "\t"):
		return line, useSpaces
	case strings.Contains(message, "expected alphabetic or numeric character"):
		return line, `a value that begins with * or & needs quotes, as in "*"`
	case bracketed.MatchString(lines[line-1]): // explain says more, unless it can't tell where the value ends
		message += "; if a value only begins with { or [, put quotes around all of it"
	case strings.Contains(message, "expected '-' indicator"),
		strings.Contains(message, "expected ':'") && strings.HasPrefix(strings.TrimSpace(lines[line-1]), "{"):
		message += "; begin each item of a list with a dash, " +
			"and check the indentation of this line and the following lines"
	case strings.Contains(message, "expected key"):
		message += "; check the indentation of this line and the following lines"
	}
	return line, fmt.Sprintf("%.200s", message)
}
