// Package human parses numbers, durations, sizes and choices as people write them. Files, flags, settings and query
// parameters all use it, so a value means the same thing everywhere. docs/policies.md lists the accepted forms.
//
// It accepts any text that has one obvious meaning, but it never guesses. For ambiguous text, it returns an [*Unclear]
// error that suggests a replacement for each possible meaning.
package human

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// maxText bounds the work for one value, in bytes. No sensible value is longer.
const maxText = 100

// Errors without advice. The caller knows better what to suggest.
var (
	ErrSyntax   = errors.New("invalid syntax")
	ErrFraction = errors.New("not a whole number")
	ErrRange    = errors.New("out of range")
)

// Unclear is the error for a text that its author must correct in a known way.
type Unclear struct {
	Cause   string
	Options []string // what to write instead; if there are none, Cause says what to do
}

func (e *Unclear) Error() string {
	if len(e.Options) == 0 {
		return e.Cause
	}
	return e.Cause + "; write " + strings.Join(e.Options, " or ")
}

func unclear(cause string, options ...string) error { return &Unclear{cause, slices.Compact(options)} }

// Advice returns the cause of err and the correction if they are known, and otherwise fallback.
func Advice(err error, fallback string) string {
	if e, ok := errors.AsType[*Unclear](err); ok {
		return e.Error()
	}
	return fallback
}

// syntaxError returns the error for a text that matches no form.
func syntaxError(text string) error {
	if advice := FindLookalike(text); advice != "" {
		return unclear(advice)
	}
	return ErrSyntax
}

var withoutSeparators = strings.NewReplacer("-", "", "_", "", " ", "")

// Choice returns the choice that text names, ignoring case and what separates the words: Token-Bucket is
// token_bucket. If there is none, it returns text and false.
func Choice(text string, choices ...string) (string, bool) {
	if slices.Contains(choices, text) {
		return text, true
	}
	for _, choice := range choices {
		if strings.EqualFold(withoutSeparators.Replace(text), withoutSeparators.Replace(choice)) {
			return choice, true
		}
	}
	return text, false
}

// Bool accepts what [strconv.ParseBool] does, and yes, no, on and off, in any case.
func Bool(text string) (bool, error) {
	switch word := strings.ToLower(trim(text)); word {
	case "yes", "on":
		return true, nil
	case "no", "off":
		return false, nil
	default:
		b, err := strconv.ParseBool(word)
		if err != nil {
			return false, syntaxError(text)
		}
		return b, nil
	}
}

// trim removes ordinary white space, such as the CR that a file of environment variables from Windows leaves.
func trim(text string) string { return strings.Trim(text, " \t\r\n") }
