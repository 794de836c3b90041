package accesslog

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/rlstore/rlstore/internal/text/textfile"
)

// maxLine is the length of the longest line, in bytes.
const maxLine = 256 << 10

var errLongLine = errors.New("the line is longer than 256 KiB")

// openText returns the text in r as UTF-8. The first bytes tell whether it is compressed.
func openText(r io.Reader) (*bufio.Reader, error) {
	text := bufio.NewReaderSize(r, maxLine)
	start, err := text.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	unpacked, err := unpack(text, string(start))
	return bufio.NewReaderSize(textfile.NewReader(unpacked), maxLine), err
}

// withLineFeeds returns text with line feeds, if its lines end in only a carriage return, as in Excel for the Mac.
func withLineFeeds(text *bufio.Reader) *bufio.Reader {
	start, _ := text.Peek(maxLine) // a later read gets the error again
	if bytes.ContainsRune(start, '\n') || !bytes.ContainsRune(start, '\r') {
		return text
	}
	return bufio.NewReaderSize(transform.NewReader(text, runes.Map(func(r rune) rune {
		if r == '\r' {
			return '\n'
		}
		return r
	})), maxLine)
}

// readLine returns the next line without its ending. It is valid until text is used again.
func readLine(text *bufio.Reader) ([]byte, error) {
	line, err := text.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		for err == bufio.ErrBufferFull {
			_, err = text.ReadSlice('\n')
		}
		if err == nil || err == io.EOF {
			return nil, errLongLine
		}
	}
	if err != nil && (err != io.EOF || len(line) == 0) {
		return nil, err
	}
	// Any line can have a byte order mark after cat. logrotate's copytruncate can leave zeros.
	line = bytes.TrimPrefix(bytes.TrimLeft(line, "\x00"), []byte("\ufeff"))
	return bytes.TrimRight(line, "\r\n"), nil
}
