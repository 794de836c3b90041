package human

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

var (
	// Three digits of exponent are enough for any float64, and keep the arithmetic cheap.
	decimalForm = regexp.MustCompile(`^(\d+(_\d+)*(\.\d*)?|\.\d+)([eE][-+]?\d{1,3})?$`)
	// One separator before three digits marks thousands in some countries, and decimals in others.
	oneGroup = regexp.MustCompile(`^([1-9]\d{0,2})[.,](\d{3})$`)
	// These separators can't mark decimals, or do occur twice.
	groups       = regexp.MustCompile(`^[1-9]\d{0,2}(( \d{3})+|('\d{3})+|(,\d{3}){2,}|(\.\d{3}){2,})$`)
	decimalComma = regexp.MustCompile(`^\d+,\d+$`)
	octalForm    = regexp.MustCompile(`^\+?0[0-7_]+$`)

	withoutGroups = strings.NewReplacer(" ", "", "'", "", ",", "", ".", "")
)

// Int is like [PaddedInt], for a number in YAML. It rejects 010, which other YAML tools read as eight. 07 and 08 have only
// one meaning.
func Int(text string) (int64, error) {
	n, err := PaddedInt(text)
	if err == nil && n > 7 && octalForm.MatchString(trim(text)) {
		return 0, unclear("a leading zero can mean an octal number", strconv.FormatInt(n, 10))
	}
	return n, err
}

// PaddedInt reads a whole number: 100, 0100, 1_000, 10k, 1.5k, 1e+06 or 100.0. It never rounds.
func PaddedInt(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	unsigned, negative := strings.CutPrefix(trim(text), "-")
	if !negative {
		unsigned = strings.TrimPrefix(unsigned, "+")
	}
	number, suffix := cutUnit(unsigned)
	scale := int64(1)
	switch strings.ToLower(suffix) {
	case "":
	case "k":
		scale = 1000
	case "m":
		if n, err := whole(number, 1e6); err == nil && !negative {
			return 0, unclear(suffix+" can mean million, mebi or milli", strconv.FormatInt(n, 10))
		}
		fallthrough
	default:
		return 0, syntaxError(text)
	}
	n, err := whole(number, scale)
	switch {
	case err == ErrSyntax:
		return 0, syntaxError(text)
	case err != nil:
		return 0, err
	case negative:
		return -n, nil
	}
	return n, nil
}

// Size reads a number of bytes with a binary unit: 512MiB, 512 mib, 512Mi or 1.5GiB.
func Size(text string) (int64, error) {
	number, suffix := cutUnit(trim(text))
	for i, unit := range []string{"B", "KiB", "MiB", "GiB", "TiB"} {
		n, err := whole(number, 1<<(10*i))
		switch is := func(s string) bool { return strings.EqualFold(suffix, s) }; {
		case err == ErrSyntax:
		case is(unit), i > 0 && is(unit[:2]):
			if _, ok := err.(*Unclear); ok { // its options would lack the unit
				_, err = decimal(number, unit)
			}
			return n, err
		case err == nil && (is(unit[:1]) || i > 0 && is(unit[:1]+"B")):
			return 0, unclear(suffix+" can mean a power of 1000 or of 1024", number+unit)
		}
	}
	return 0, syntaxError(text)
}

// cutUnit splits text before the letters at its end.
func cutUnit(text string) (number, unit string) {
	number = strings.TrimRightFunc(text, func(r rune) bool { return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' })
	return strings.TrimRight(number, " "), text[len(number):]
}

// whole returns number times scale. If number is unclear, the options are the readings that are whole.
func whole(number string, scale int64) (int64, error) {
	r, err := decimal(number, "")
	if e, ok := err.(*Unclear); ok {
		var options []string
		for _, option := range e.Options {
			r, _ := new(big.Rat).SetString(option)
			if n, err := toInt(r, scale); err == nil {
				options = append(options, strconv.FormatInt(n, 10))
			}
		}
		if len(options) == 0 {
			return 0, ErrFraction
		}
		return 0, unclear(e.Cause, options...)
	} else if err != nil {
		return 0, err
	}
	return toInt(r, scale)
}

func toInt(r *big.Rat, scale int64) (int64, error) {
	switch r.Mul(r, big.NewRat(scale, 1)); {
	case !r.IsInt():
		return 0, ErrFraction
	case !r.Num().IsInt64():
		return 0, ErrRange
	}
	return r.Num().Int64(), nil
}

// decimal reads a number without a sign, exactly. unit is only for the advice.
func decimal(number, unit string) (*big.Rat, error) {
	switch m := oneGroup.FindStringSubmatch(number); {
	case len(number) > maxText:
		return nil, ErrSyntax
	case m != nil:
		small := strings.TrimSuffix(strings.TrimRight(m[1]+"."+m[2], "0"), ".")
		if oneGroup.MatchString(small) {
			small += "0"
		}
		return nil, unclear("the separator can mark thousands or decimals", m[1]+m[2]+unit, small+unit)
	case groups.MatchString(number):
		number = withoutGroups.Replace(number)
	case decimalComma.MatchString(number):
		return nil, unclear("decimals need a point, not a comma", strings.Replace(number, ",", ".", 1)+unit)
	case !decimalForm.MatchString(number):
		return nil, ErrSyntax
	}
	r, ok := new(big.Rat).SetString(strings.ReplaceAll(number, "_", ""))
	if !ok {
		return nil, ErrSyntax
	}
	return r, nil
}
