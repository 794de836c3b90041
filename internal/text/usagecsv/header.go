package usagecsv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/rlstore/rlstore/internal/text/textfile"
)

// header is the row that names the columns.
type header struct {
	line      int
	separator rune
	width     int            // number of cells
	columns   map[string]int // only knownColumns

	// If the header has spaces around "key", the file is padded, as in "used, key".
	paddedLeft, paddedRight bool
}

var knownColumns = []string{"key", "used", "limit_name", "limit", "window_start", "window_end"}

// maxHeaderLine leaves room for titles, and lets a large file of another kind fail quickly.
const maxHeaderLine = 100

// findHeader returns the first line with the columns key and used, and the text after it.
func findHeader(text string) (h *header, body string, err error) {
	separators := ",;\t|"
	for n := 1; n <= maxHeaderLine && text != ""; n++ {
		var line string
		line, text, _ = strings.Cut(text, "\n")
		if len(line) > textfile.MaxLine {
			break
		}
		if declared, ok := strings.CutPrefix(line, "sep="); ok { // Excel's way to name the separator
			separators = fmt.Sprintf("%.1s", declared) + separators
		}
		for _, separator := range separators {
			cells, _ := newCSVReader(line, separator).Read() // a title need not be valid CSV
			names := make([]string, len(cells))
			for i, cell := range cells {
				names[i] = columnName(cell)
			}
			if slices.Contains(names, "key") && slices.Contains(names, "used") {
				h = &header{line: n, separator: separator, width: len(cells), columns: map[string]int{}}
				return h, text, h.setColumns(names, cells)
			}
		}
	}
	return nil, "", errors.New("found no header with the columns key and used; begin the file with the line key,used")
}

var letters = strings.NewReplacer("_", "", "-", "")

// columnName turns a cell such as " Limit Name" into "limit_name". It returns "" for unknown columns.
func columnName(cell string) string {
	cell = letters.Replace(strings.Join(strings.Fields(cell), ""))
	for _, name := range knownColumns {
		if strings.EqualFold(cell, letters.Replace(name)) {
			return name
		}
	}
	return ""
}

func (h *header) setColumns(names, cells []string) error {
	for i, name := range names {
		if _, twice := h.columns[name]; twice {
			return fmt.Errorf("the header on line %d has two columns named %s; remove one", h.line, name)
		}
		if name != "" {
			h.columns[name] = i
		}
	}
	key := cells[h.columns["key"]]
	h.paddedLeft, h.paddedRight = strings.HasPrefix(key, " "), strings.HasSuffix(key, " ")
	return nil
}

// cell returns a row's cell without surrounding spaces, or "" if there is none.
func (h *header) cell(cells []string, column string) string {
	return strings.TrimSpace(h.exactCell(cells, column))
}

// key returns a row's key cell. Spaces are part of a key, unless the file is padded.
func (h *header) key(cells []string) string {
	key := h.exactCell(cells, "key")
	if h.paddedLeft {
		key = strings.TrimLeftFunc(key, unicode.IsSpace)
	}
	if h.paddedRight {
		key = strings.TrimRightFunc(key, unicode.IsSpace)
	}
	return key
}

func (h *header) exactCell(cells []string, column string) string {
	if i, ok := h.columns[column]; ok && i < len(cells) {
		return cells[i]
	}
	return ""
}
