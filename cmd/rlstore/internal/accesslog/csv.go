package accesslog

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"slices"
	"strings"
)

// maxContinuation is how many bytes a row may have after its first line.
const maxContinuation = 8 << 10

// csvFormat has a header, and rows with as many cells. The parser gets one row at a time, so that a stray quote
// can't swallow the rest of the file.
type csvFormat struct {
	header  []byte
	columns [][]byte

	row          bytes.Reader
	buffer       *bufio.Reader
	parser       *csv.Reader
	joined, cell []byte
}

// newCSVFormat returns the format with this header, or nil if isHeader rejects its columns with every separator.
func newCSVFormat(line []byte, isHeader func(columns []string) bool) *csvFormat {
	c := &csvFormat{header: bytes.Clone(line), buffer: bufio.NewReader(nil)}
	c.parser = csv.NewReader(c.buffer)
	c.parser.ReuseRecord, c.parser.FieldsPerRecord = true, -1
	for _, separator := range ",;\t|" {
		c.parser.Comma, c.parser.TrimLeadingSpace = separator, separator != '\t'
		columns, err := c.cells(line)
		for i := range columns {
			columns[i] = strings.TrimSpace(columns[i])
		}
		if err == nil && len(columns) > 1 && isHeader(columns) {
			for _, name := range columns {
				c.columns = append(c.columns, []byte(name))
			}
			return c
		}
	}
	return nil
}

// timeColumn returns the name of a column with a time, if the two lines are a header and a row. Otherwise it returns "".
func timeColumn(header, row []byte) (column string) {
	table := newCSVFormat(header, func(columns []string) bool {
		return !slices.ContainsFunc(columns, func(name string) bool { return strings.ContainsAny(name, `:"`) })
	})
	if table != nil {
		table.split(row, func(name, value []byte) {
			if column == "" && isTime(value) && !isTime(name) {
				column = string(name)
			}
		})
	}
	return column
}

func (*csvFormat) String() string { return "CSV with the columns of the header" }

func (c *csvFormat) cells(row []byte) ([]string, error) {
	read := func(lazyQuotes bool) ([]string, error) {
		c.row.Reset(row)
		c.buffer.Reset(&c.row)
		c.parser.LazyQuotes = lazyQuotes
		return c.parser.Read()
	}
	cells, err := read(false)
	if errors.Is(err, csv.ErrBareQuote) { // in the middle of a cell, a quote is just text
		return read(true)
	}
	return cells, err
}

func (c *csvFormat) isRow(row []byte) bool { return c.split(row, func(_, _ []byte) {}) }

// complete returns the row that starts with line, and how many more lines it has taken from text. It never joins
// two lines that are both requests: their quotes are strays.
func (c *csvFormat) complete(line []byte, text *bufio.Reader, isRequest func([]byte) bool) (row []byte, more int64) {
	quote := []byte(`"`)
	quotes := bytes.Count(line, quote)
	if quotes%2 == 0 || c.isRow(line) {
		return line, 0
	}
	c.joined = append(append(c.joined[:0], line...), '\n')
	first := len(c.joined)
	ahead, _ := text.Peek(maxContinuation) // the next read gets the error again
	for next := range bytes.Lines(ahead) {
		c.joined, more = append(c.joined, next...), more+1
		if quotes += bytes.Count(next, quote); quotes%2 == 0 {
			break
		}
	}
	if quotes%2 != 0 || !c.isRow(c.joined) {
		return c.joined[:first], 0
	}
	requests := 0
	for part := range bytes.Lines(c.joined) {
		if isRequest(part) || isRequest(bytes.ReplaceAll(part, quote, nil)) {
			requests++
		}
	}
	if requests > 1 {
		return c.joined[:first], 0
	}
	text.Discard(len(c.joined) - first)
	return c.joined, more
}

func (c *csvFormat) split(row []byte, visit func(name, value []byte)) bool {
	cells, err := c.cells(row)
	for len(cells) > len(c.columns) && cells[len(cells)-1] == "" {
		cells = cells[:len(cells)-1]
	}
	if err != nil || len(cells) != len(c.columns) {
		return false
	}
	for i, cell := range cells {
		c.cell = append(c.cell[:0], cell...)
		visit(c.columns[i], c.cell)
	}
	return true
}
