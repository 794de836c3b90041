package dashboard

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
)

// trimPasted removes the spaces and invisible characters that copying from a ticket or a chat leaves around a text.
func trimPasted(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// pasted returns a field of the form after [trimPasted].
func (req *pageRequest) pasted(field string) string { return trimPasted(req.FormValue(field)) }

// pastedName is like [pageRequest.pasted] for the name of a policy or a limit, which is always in lower case.
func (req *pageRequest) pastedName(field string) string { return strings.ToLower(req.pasted(field)) }

// hiddenSpaces matches the spaces that a browser wouldn't show.
var hiddenSpaces = regexp.MustCompile(`^\p{Zs}+|\p{Zs}+$|\p{Zs}{2,}`)

// showSpaces makes a key or an ID with such spaces look different from one without.
func showSpaces(text string) string {
	return hiddenSpaces.ReplaceAllStringFunc(text, func(spaces string) string {
		return strings.Repeat("␣", utf8.RuneCountInString(spaces))
	})
}

// formInt returns a field of the form, or 0. See [checkFormNumbers].
func (req *pageRequest) formInt(field string) int64 {
	n, _ := human.PaddedInt(req.pasted(field))
	return n
}

// checkFormNumbers rejects what [pageRequest.formInt] would take for an empty field.
func checkFormNumbers(req *pageRequest) error {
	for name := range req.Form {
		field, _, _ := strings.Cut(name, ".")
		text := req.pasted(name)
		isRequired := field == "amount" || field == "cost"
		isEntered := text != "" && slices.Contains(numberFields, field)
		switch _, err := human.PaddedInt(text); {
		case err == nil, !isRequired && !isEntered:
		case err == human.ErrRange:
			return fieldError(api.InvalidRequest, name, "%.40q is too large", text)
		default:
			return fieldError(api.InvalidRequest, name, "%.40q is not a whole number; %s",
				text, human.Advice(err, "write it with digits only"))
		}
	}
	return nil
}
