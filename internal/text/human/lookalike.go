package human

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Lookalike reports whether r is invisible, or looks like an ASCII character. Word processors, chat programs and web
// pages put such characters into text. advice names r and says what to do, and plain is what belongs in its place.
// For other characters, advice is "".
func Lookalike(r rune) (advice, plain string) {
	var name string
	switch {
	case r >= ' ' && r <= '~', r == '\t', r == '\n', r == '\r':
		return "", ""
	case r == '\u00a0', r == '\u2007', r == '\u202f':
		name, plain = "a no-break space", " "
	case unicode.Is(unicode.Zs, r):
		name, plain = "a special space", " "
	case r == '\ufeff':
		name = "an invisible byte order mark"
	case unicode.Is(unicode.Cf, r):
		name = "an invisible zero-width character"
	case unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp):
		name = "an invisible control character"
	case strings.ContainsRune("“”„‟«»", r):
		name, plain = "a smart quote", `"`
	case strings.ContainsRune("‘’‚‛", r):
		name, plain = "a smart quote", "'"
	case r == '–':
		name, plain = "an en dash", "-"
	case r == '—':
		name, plain = "an em dash", "-"
	case r >= '\u2010' && r <= '\u2015', r == '\u2212':
		name, plain = "a typographic dash", "-"
	case r >= '\uff01' && r <= '\uff5e':
		name, plain = "a full-width character", string(r-'\uff01'+'!')
	default:
		return "", ""
	}
	fix := "replace it with " + plain
	switch plain {
	case "":
		fix = "remove it"
	case " ":
		fix = "replace it with a space"
	}
	return fmt.Sprintf("%s (%U); %s", name, r, fix), plain
}

// FindLookalike returns advice about the first [Lookalike] in a text that has turned out to be invalid, or "".
func FindLookalike(text string) string {
	if strings.HasPrefix(text, "–") || strings.HasPrefix(text, "—") {
		if r, size := utf8.DecodeRuneInString(text); len(text) > size+1 && unicode.IsLetter(rune(text[size])) {
			return fmt.Sprintf("it starts with a typographic dash (%U); if it is a flag, replace that with --", r)
		}
	}
	for _, r := range text {
		if advice, _ := Lookalike(r); advice != "" {
			return "it has " + advice
		}
	}
	return ""
}
