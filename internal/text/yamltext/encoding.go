package yamltext

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/rlstore/rlstore/api"
)

var newline = []byte("\n")

// ToUTF8 returns the text of a file in UTF-8, without a byte order mark, and with "\n" between its lines.
func ToUTF8(file []byte) ([]byte, *api.FieldError) {
	text, ok := file, true
	// Without a byte order mark, UTF-16 shows in the zero byte of the first character, which is ASCII.
	switch starts := func(prefix string) bool { return bytes.HasPrefix(file, []byte(prefix)) }; {
	case starts("\xff\xfe\x00\x00"), starts("\x00\x00\xfe\xff"):
		return nil, &api.FieldError{Line: 1, Message: "the text is UTF-32; save it as UTF-8"}
	case starts("\xff\xfe"), len(file) >= 2 && file[0] != 0 && file[1] == 0:
		text, ok = fromUTF16(file, binary.LittleEndian)
	case starts("\xfe\xff"), len(file) >= 2 && file[0] == 0 && file[1] != 0:
		text, ok = fromUTF16(file, binary.BigEndian)
	}
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	for _, lineBreak := range [][]byte{[]byte("\r\n"), []byte("\r")} {
		if bytes.Contains(text, lineBreak) {
			text = bytes.ReplaceAll(text, lineBreak, newline)
		}
	}
	if !ok {
		return nil, &api.FieldError{Line: 1 + bytes.Count(text, newline),
			Message: "the text starts as UTF-16, but is not valid UTF-16 here; save all of it as UTF-8"}
	}
	if utf8.Valid(text) {
		return text, nil
	}
	for i := 0; ; {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return nil, &api.FieldError{Line: 1 + bytes.Count(text[:i], newline), Message: fmt.Sprintf(
				"byte 0x%02X is not valid UTF-8, so the text has another encoding; save it as UTF-8", text[i])}
		}
		i += size
	}
}

// fromUTF16 converts file up to its first invalid character, and reports whether there is none.
func fromUTF16(file []byte, order binary.ByteOrder) (text []byte, ok bool) {
	text = make([]byte, 0, len(file)/2)
	for ; len(file) >= 2; file = file[2:] {
		r := rune(order.Uint16(file))
		if utf16.IsSurrogate(r) {
			if file = file[2:]; len(file) < 2 {
				return text, false
			}
			if r = utf16.DecodeRune(r, rune(order.Uint16(file))); r == utf8.RuneError {
				return text, false
			}
		}
		text = utf8.AppendRune(text, r)
	}
	return text, len(file) == 0
}
