package textfile

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAByteOrderMarkSelectsTheEncoding(t *testing.T) {
	for file, want := range map[string]string{
		"":                          "",
		"a":                         "a",
		"\ufeff":                    "",
		"\xff\xfe":                  "",
		"\ufeffé\r\nb\rc\n":         "é\nb\nc\n",
		"a\r\n\ufeffb":              "a\nb",
		"a\ufffd":                   "a\ufffd",
		"\ufeffa\ufffd":             "a\ufffd",
		"\xfe\xff\x00\xe9":          "é",
		testutil.UTF16("é😀\r\nb\r"): "é😀\nb\n",
	} {
		text, err := Decode([]byte(file))
		testutil.Must(t, err)
		testutil.Equal(t, fmt.Sprintf("%q", file), string(text), want)
	}
}

func TestInvalidTextIsRejectedWithItsLine(t *testing.T) {
	start := testutil.UTF16("a\r\nb")
	for name, c := range map[string]struct {
		file string
		line int
	}{
		"Latin-1":                    {"a\r\nb\rcaf\xe9\n", 3},
		"Latin-1 after a mark":       {"\ufeffa\ncaf\xe9", 2},
		"an unpaired high surrogate": {start + "\x00\xd8c\x00", 2},
		"an unpaired low surrogate":  {start + "\x00\xdcc\x00", 2},
		"half a character":           {start + "c", 2},
		"UTF-16LE without a mark":    {start[2:], 1},
		"UTF-16BE without a mark":    {"\x00a\x00\n", 1},
		"UTF-32LE":                   {"\xff\xfe\x00\x00a\x00\x00\x00", 1},
		"UTF-32BE":                   {"\x00\x00\xfe\xff\x00\x00\x00a", 1},
	} {
		_, err := Decode([]byte(c.file))
		testutil.Contains(t, name, fmt.Sprint(err), fmt.Sprintf("line %d:", c.line), "save the file as UTF-8")
	}
}
