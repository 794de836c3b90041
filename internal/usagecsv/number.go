package usagecsv

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
)

var (
	// wholeNumber matches digits, which may be in groups and have zeros as decimals. The first submatch that isn't
	// empty is the part before the decimals.
	wholeNumber = regexp.MustCompile(`^\+?(?:` +
		`(\d+|[1-9]\d{0,2}(?:[ '’\x{a0}\x{202f}\x{2009}]\d{3})+)(?:[.,]0+)?|` +
		`([1-9]\d{0,2}(?:,\d{3})+)(?:\.0+)?|` +
		`([1-9]\d{0,2}(?:\.\d{3})+)(?:,0+)?)$`)
	// oneGroup matches numbers that are a thousand times larger in some countries than in others.
	oneGroup = regexp.MustCompile(`^\+?[1-9]\d{0,2}[.,]\d{3}$`)
	rounded  = regexp.MustCompile(`^\d(?:[.,]\d+)?E\+\d\d$`)
)

// isRounded reports whether text is how spreadsheets shorten long numbers, such as 1.23457E+15.
func isRounded(text string) bool { return strings.Contains(text, "E+") && rounded.MatchString(text) }

// parseUsed reads a number of tokens in a file with this separator.
func parseUsed(cell string, separator rune) (int64, error) {
	used, err := strconv.ParseInt(cell, 10, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		var digits string
		if digits, err = plainDigits(cell, separator); err != nil {
			return 0, err
		}
		used, err = strconv.ParseInt(digits, 10, 64)
	}
	if err != nil || used < 0 || used > api.MaxCost {
		return 0, fmt.Errorf("used is %.60q; it must be from 0 to %d", cell, int64(api.MaxCost))
	}
	return used, nil
}

// plainDigits returns the digits of a whole number that a spreadsheet has formatted.
func plainDigits(cell string, separator rune) (string, error) {
	// Spreadsheets separate cells with commas only where the comma is not the decimal mark.
	commaIsGrouping := separator == ',' && strings.Contains(cell, ",")
	m := wholeNumber.FindStringSubmatch(cell)
	switch {
	case cell == "":
		return "", errors.New("used is empty; write 0 if the key has used nothing")
	case isRounded(strings.ToUpper(cell)):
		return "", fmt.Errorf("used is %.60q, so a spreadsheet may have dropped digits; "+
			"format the column as a number without decimals, and save the file again", cell)
	case m == nil:
		return "", fmt.Errorf("used is %.60q; it must be a whole number of tokens, such as 1500", cell)
	case !oneGroup.MatchString(cell):
		cell = m[1] + m[2] + m[3]
	case !commaIsGrouping:
		return "", fmt.Errorf("used is %q, which could have decimals or a thousands separator; write only digits", cell)
	}
	return strings.Map(func(r rune) rune {
		if r < '0' || r > '9' {
			return -1
		}
		return r
	}, cell), nil
}
