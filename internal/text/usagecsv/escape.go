package usagecsv

import (
	"strings"
	"unicode"

	"github.com/rlstore/rlstore/internal/text/human"
)

// separators are where spreadsheets split a line. Which one they use depends on the country, and quotes protect a
// cell only from the one that the file was written with.
const separators = ",;\t"

// escape puts an apostrophe before each part of a text that a spreadsheet could run as a formula, and before a text
// that [Read] would take for a rounded number or a byte order mark. What only looks like the result gets one, too, so
// that unescape can always remove exactly one.
func escape(text string) string {
	cell := mapRiskyParts(text, func(part string) string { return "'" + part })
	if beginsWithMark(cell) {
		return "'" + cell
	}
	return cell
}

func beginsWithMark(cell string) bool {
	return strings.HasPrefix(strings.TrimLeft(cell, "'"), "\ufeff")
}

func unescape(cell string) string {
	if beginsWithMark(cell) {
		cell = strings.TrimPrefix(cell, "'")
	}
	return mapRiskyParts(cell, func(part string) string { return strings.TrimPrefix(part, "'") })
}

func mapRiskyParts(text string, change func(part string) string) string {
	if !strings.ContainsAny(text, formulaStarts) {
		return text
	}
	if human.IsRounded(strings.TrimLeft(text, "'")) {
		return change(text)
	}
	var out strings.Builder
	for text != "" {
		part := text
		if i := strings.IndexAny(text, separators); i >= 0 {
			part = text[:i+1]
		}
		if text = text[len(part):]; isFormula(part) {
			part = change(part)
		}
		out.WriteString(part)
	}
	return out.String()
}

const formulaStarts = "=+-@"

// isFormula ignores what spreadsheets may remove from the start of a cell.
func isFormula(part string) bool {
	part = strings.TrimLeftFunc(part, func(r rune) bool { return r == '\'' || r == '"' || unicode.IsSpace(r) })
	return part != "" && strings.Contains(formulaStarts, part[:1])
}
