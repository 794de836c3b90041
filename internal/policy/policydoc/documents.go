package policydoc

import (
	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/yamltext"
)

const longListAdvice = `A list can be longer if each item begins a line with "- ". jq -c '.[]' splits a JSON list`

// eachItem returns a function that calls read with each item of a list, or else with the node itself.
func eachItem(read func(*yaml.Node)) func(*yaml.Node) {
	return func(root *yaml.Node) {
		items := []*yaml.Node{root}
		if root.Kind == yaml.SequenceNode {
			items = root.Content
		}
		for _, n := range items {
			read(n)
		}
	}
}

// eachDocument calls fn with the root of each document that is not empty. It stops at the
// first syntax error. After an error, it may call fn again for the same document; see [yamltext.Check].
func (c *checker) eachDocument(text []byte, fn func(*yaml.Node)) {
	earlier := c.errs
	errs := yamltext.EachWithList(text, c.asCheck(fn), c.longList)
	c.errs = append(earlier, errs...)
}

// asCheck returns a check that calls fn and returns the errors that it adds.
func (c *checker) asCheck(fn func(*yaml.Node)) yamltext.Check {
	return func(root *yaml.Node, trial bool) []api.FieldError {
		c.errs, c.trial = nil, trial
		fn(root)
		return c.errs
	}
}

// readSingle calls read with the only document in text. kind is "policy" or "override".
func (c *checker) readSingle(text []byte, kind string, read func(*yaml.Node)) {
	if len(text) > maxDocumentBytes {
		c.errorf(firstLine, "", "the document is %d bytes; the maximum is %d", len(text), maxDocumentBytes)
		return
	}
	count := 0
	c.eachDocument(text, func(n *yaml.Node) {
		if !c.trial {
			count++
		}
		if count > 1 {
			c.errorf(n, "", "only one %s is allowed here", kind)
		} else {
			read(n)
		}
	})
	if count == 0 && len(c.errs) == 0 {
		c.errorf(firstLine, "", "the document is empty; it must contain one %s", kind)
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
	readOnce := func(n *yaml.Node) {
		before := len(c.errs)
		name := read(n)
		if len(c.errs) > before || c.trial {
			return
		}
		if first, ok := lines[name]; ok {
			c.errorf(n, field, "duplicate %s %s, also defined on line %d", field, quote(name), first)
			return
		}
		lines[name] = n.Line
	}
	if c.acceptsLists {
		readOnce = eachItem(readOnce)
		c.longList = &yamltext.LongList{Check: c.asCheck(readOnce), Advice: longListAdvice}
	}
	c.eachDocument(file, readOnce)
	if len(lines) == 0 && len(c.errs) == 0 {
		c.errorf(firstLine, "", "the file is empty")
	}
}
