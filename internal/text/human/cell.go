package human

import (
	"regexp"
	"strconv"
	"strings"
)

var (
	// formatted matches digits, which may be in groups and have zeros as decimals. The first submatch that isn't
	// empty is the part before the decimals.
	formatted = regexp.MustCompile(`^(?:` +
		`(\d+|[1-9]\d{0,2}(?:[ '’\x{a0}\x{202f}\x{2009}]\d{3})+)(?:[.,]0+)?|` +
		`([1-9]\d{0,2}(?:,\d{3})+)(?:\.0+)?|` +
		`([1-9]\d{0,2}(?:\.\d{3})+)(?:,0+)?)$`)
	// Excel writes two digits of exponent, LibreOffice up to three, and pandas a small e.
	rounded = regexp.MustCompile(`^-?\d(?:(?:[.,]\d+)?E|[.,]\d+e)\+\d{2,3}$`)
)

// IsRounded reports whether text is how spreadsheets shorten long numbers, such as 1.23457E+15.
func IsRounded(text string) bool { return strings.Contains(text, "+") && rounded.MatchString(text) }

// Cell reads a whole number in a table or a log. It accepts what [PaddedInt] does, and what spreadsheets make of
// whole numbers, such as 1.234,00. If commas separate the cells, they don't mark decimals, so 1,234 is clear.
func Cell(text string, amongCommas bool) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	unsigned := strings.TrimPrefix(text, "+")
	m := formatted.FindStringSubmatch(unsigned)
	switch {
	case m == nil:
		return PaddedInt(text)
	case !oneGroup.MatchString(unsigned):
		unsigned = m[1] + m[2] + m[3]
	case !amongCommas || !strings.Contains(text, ","):
		return PaddedInt(text) // it explains both meanings
	}
	return PaddedInt(strings.Map(func(r rune) rune {
		if r < '0' || r > '9' {
			return -1
		}
		return r
	}, unsigned))
}
