// Package textfile decodes the files that users supply. A file is UTF-8, unless a byte order mark declares UTF-16.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Invalid has the characters that indicate a wrong encoding. U+FFFD matches invalid UTF-8 and is what [NewReader]
// returns for invalid UTF-16. NUL is the result of reading UTF-32, or UTF-16 without a byte order mark.
const Invalid = "\x00\ufffd"

// ErrInvalid is the error for text in an unsupported encoding.
var ErrInvalid = errors.New("the text is not valid UTF-8; save the file as UTF-8")

// Error is an [ErrInvalid] with its line, counted from 1.
type Error struct{ Line int }

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, ErrInvalid) }

// NewReader returns the text in r as UTF-8, without its byte order mark. It doesn't validate the text.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Convert is like [NewReader] for a whole file. It also removes the marks of files that were appended to it.
func Convert(file []byte) []byte {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(file))) // neither reader can fail
	return bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n"))
}

// Decode is like [Convert], but ends all lines with "\n" and returns an [*Error] for invalid text.
func Decode(file []byte) ([]byte, error) {
	text := bytes.ReplaceAll(Convert(file), []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	invalid := Invalid
	if utf8.Valid(file) { // nothing was replaced, so a U+FFFD is part of the text
		invalid = "\x00"
	}
	if i := bytes.IndexAny(text, invalid); i >= 0 {
		return nil, &Error{Line: 1 + bytes.Count(text[:i], []byte("\n"))}
	}
	return text, nil
}

// MaxLine is the length of the longest row in a table, in bytes. Splitting a row takes 100 times as much memory.
const MaxLine = 64 << 10

// CheckLines returns an error if a line is longer than [MaxLine].
func CheckLines(text string) error {
	number := 0
	for line := range strings.Lines(text) {
		number++
		if len(line) > MaxLine {
			return fmt.Errorf("line %d is longer than the maximum of %d KiB; write one entry on each line",
				number, MaxLine>>10)
		}
	}
	return nil
}
