// Package safetext makes user-supplied text safe to display in a terminal, a log or a web page. It replaces characters
// that break lines, reorder text or are invisible with escapes such as \u202e. Emoji and scripts that need joiners,
// such as Persian and Hindi, are left intact.
//
// It uses JSON's escape syntax, so escaping a JSON document doesn't change its meaning. Backslashes aren't escaped, so
// escaping text twice is harmless.
package safetext

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Line escapes a value that must stay on one line, such as a key, a reason or a name. It doesn't escape HTML.
func Line(s string) string { return escape(s, "") }

// Lines is like [Line], but keeps line feeds and tabs. It is for text that is already laid out.
func Lines(s string) string { return escape(s, "\n\t") }

func escape(s, keep string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return s
	}
	var b strings.Builder
	var previous rune // 0 after an escape
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if flag := regionalFlag(s); flag != "" {
			size = len(flag)
		}
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
			previous = 0
		case !isHidden(r) || strings.ContainsRune(keep, r) || shapes(previous, r, s[size:]):
			b.WriteString(s[:size])
			previous = r
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			}
			previous = 0
		}
		s = s[size:]
	}
	return b.String()
}

// isHidden reports whether r has no shape of its own.
func isHidden(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Variation_Selector,
		unicode.Other_Default_Ignorable_Code_Point) && !unicode.Is(unicode.Prepended_Concatenation_Mark, r)
}

const (
	nonJoiner  = '\u200c'
	joiner     = '\u200d'
	emojiStyle = '\ufe0f'
	keycap     = '\u20e3'
)

// joiningScripts are the scripts whose spelling needs joiners. Inherited has the vowel signs of Arabic.
var joiningScripts = []*unicode.RangeTable{
	unicode.Arabic, unicode.Syriac, unicode.Nko, unicode.Mongolian, unicode.Devanagari, unicode.Bengali,
	unicode.Gurmukhi, unicode.Gujarati, unicode.Oriya, unicode.Tamil, unicode.Telugu, unicode.Kannada,
	unicode.Malayalam, unicode.Sinhala, unicode.Myanmar, unicode.Khmer, unicode.Inherited,
}

// shapes reports whether the hidden character r changes how its neighbors look. rest is the text after r.
func shapes(previous, r rune, rest string) bool {
	next, _ := utf8.DecodeRuneInString(rest)
	switch {
	case r == joiner && (isEmoji(previous) || previous == emojiStyle):
		return rest != "" && isEmoji(next)
	case isHidden(previous):
		return false
	case r == joiner || r == nonJoiner:
		return unicode.In(previous, joiningScripts...)
	case unicode.Is(unicode.Variation_Selector, r):
		return next == keycap || previous >= utf8.RuneSelf && !unicode.In(previous, unicode.Latin, unicode.Cyrillic)
	}
	return false
}

// isEmoji reports whether r can be part of a joined emoji. The range includes emoji that are newer than Go's tables.
func isEmoji(r rune) bool {
	return r >= 0x1f000 && r <= 0x1faff || r >= 0x2190 && r <= 0x2bff
}

// regionalFlag returns the flag of England, Scotland or Wales if s starts with one. These are the only emoji that are
// spelled with tag characters, which can otherwise hide any text.
func regionalFlag(s string) string {
	const start, end = "\U0001f3f4\U000e0067\U000e0062", "\U000e007f"
	for _, flag := range [...]string{
		start + "\U000e0065\U000e006e\U000e0067" + end,
		start + "\U000e0073\U000e0063\U000e0074" + end,
		start + "\U000e0077\U000e006c\U000e0073" + end,
	} {
		if strings.HasPrefix(s, flag) {
			return flag
		}
	}
	return ""
}

var plainWord = regexp.MustCompile(`^[\w@%+:,./-]+$`)

// ShellWord quotes s as one word of a command that an operator pastes into a shell. [Line] leaves the result unchanged.
// s must not contain NUL or end in a line feed, which no key does.
func ShellWord(s string) string {
	switch {
	case plainWord.MatchString(s):
		return s
	case Line(s) == s && !strings.Contains(s, `\`): // in fish, a backslash can escape a single quote
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	// Unlike $'\u200b', printf's octal escapes work in every shell and locale.
	var octal strings.Builder
	for _, b := range []byte(s) {
		if b != '%' && b != '-' && plainWord.Match([]byte{b}) { // printf gives those two a meaning
			octal.WriteByte(b)
		} else {
			fmt.Fprintf(&octal, `\%03o`, b)
		}
	}
	return `"$(printf '` + octal.String() + `')"`
}
