package policydoc

import (
	"encoding/csv"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/text/textfile"
)

// listRow is a line of a block list, several lines if a cell has them, or an element of a JSON array.
type listRow struct {
	line   int
	text   string
	indent string // the tabs before text, which may be empty cells
	offset int    // in bytes, from the start of the list
}

// rowsOf iterates over the rows of a text that has passed [textfile.CheckLines].
func rowsOf(whole string) iter.Seq[listRow] {
	return func(yield func(listRow) bool) {
		for line, text := 1, whole; text != ""; {
			end := len(text)
			if end > textfile.MaxLine { // so that an unclosed quote doesn't scan the whole rest
				end = strings.LastIndex(text[:textfile.MaxLine], "\n")
			}
			row := firstRow(text[:end])
			indent := row[:len(row)-len(strings.TrimLeft(row, "\t"))]
			if !yield(listRow{line, strings.TrimSpace(row), indent, len(whole) - len(text)}) {
				return
			}
			line += strings.Count(row, "\n") + 1
			text = strings.TrimPrefix(text[len(row):], "\n")
		}
	}
}

// firstRow returns the first line. If that leaves a cell open, and valid CSV follows, it returns the whole record.
func firstRow(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	if strings.Count(line, `"`)%2 == 0 || strings.HasPrefix(line, "#") {
		return line
	}
	if cell := line[strings.LastIndex(line, `"`)+1:]; likeAddress.MatchString(cell) {
		return line // a cell of addresses, which are read one by one
	}
	for _, separator := range ",;\t" {
		r := csv.NewReader(strings.NewReader(text))
		r.Comma = separator
		r.TrimLeadingSpace = separator == ',' // "; " begins a comment
		if _, err := r.Read(); err == nil {
			return strings.TrimSuffix(text[:r.InputOffset()], "\n")
		}
	}
	return line
}

var addressWord = regexp.MustCompile(`(?i)(^|[^a-z])(ip|addr|cidr|net)`)

// headerOf returns the row above the first address that looks most like a header. Its line is 0 if there is none.
func headerOf(rows iter.Seq[listRow]) (header listRow) {
	best := 0
	for row := range rows {
		if row.offset > maxPreamble {
			break
		}
		if isComment(row.text) {
			continue
		}
		titles := columnsOf(withoutHashes(row.text))
		if strings.HasPrefix(row.text, "{") || slices.ContainsFunc(titles, likeAddress.MatchString) {
			break
		}
		score := 2 * min(len(titles), 2) // several columns count for more than a word such as "IP"
		if addressWord.MatchString(row.text) {
			score++
		}
		if score >= best && isHeader(titles) {
			header, best = row, score
		}
	}
	return header
}

// asTableRow rewrites a row under a header, so that a ; or # before its address doesn't begin a comment.
// isDoubtful reports that it stays a comment, but may be meant as a row.
func asTableRow(row, header string) (_ string, isDoubtful bool) {
	if !isComment(row) && hasAddress(row) {
		return row, false
	}
	cells := withoutHashes(row)
	firstTitle, otherTitles, hasSemicolons := strings.Cut(header, ";")
	switch {
	case hasSemicolons && strings.HasPrefix(row, ";"):
		isAddressFirst := addressWord.MatchString(firstTitle) && !addressWord.MatchString(otherTitles)
		hasExtraCell := strings.Count(row, ";") > strings.Count(header, ";") && !strings.Contains(row, `"`)
		if isAddressFirst || hasExtraCell || !hasAddress(cells) {
			return row, columnsOf(cells) != nil
		}
		return `""` + cells, false
	case isComment(row):
		return row, hasAddress(cells[1:])
	case hasAddress(cells):
		return cells, false
	}
	return row, false
}

func isComment(row string) bool { return strings.IndexAny(row, "#;") == 0 }

// withoutHashes makes each # a part of its cell, as in "ticket #4711".
func withoutHashes(row string) string { return strings.ReplaceAll(row, "#", "_") }

// hasAddress reports whether a column has an address and no other words.
func hasAddress(row string) bool {
	return slices.ContainsFunc(columnsOf(row), func(c string) bool {
		return likeAddress.MatchString(c) && !strings.Contains(c, " ")
	})
}

// hidesAddress reports whether a cell of several lines has what would be an entry without the quotes.
func hidesAddress(row string) bool {
	if !strings.Contains(row, "\n") {
		return false
	}
	return slices.ContainsFunc(listColumn.FindAllString(row, -1), func(cell string) bool {
		return slices.ContainsFunc(strings.Split(cell, "\n")[1:], hasAddress)
	})
}
