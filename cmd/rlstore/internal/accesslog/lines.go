package accesslog

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// maxLine is the length of the longest line, in bytes.
const maxLine = 256 << 10

var errLongLine = errors.New("the line is longer than 256 KiB")

// otherCompressions has the programs that unpack a file, by its first bytes.
var otherCompressions = map[string]string{
	"\x28\xb5\x2f\xfd": "zstdcat", "\xfd7zX": "xzcat", "BZh9": "bzcat", "PK\x03\x04": "unzip -p",
}

// openText returns the text in r as UTF-8. The first bytes tell whether it is gzipped or UTF-16.
func openText(r io.Reader) (*bufio.Reader, error) {
	text := bufio.NewReaderSize(r, maxLine)
	start, err := text.Peek(4)
	switch {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.HasPrefix(start, []byte("\x1f\x8b")):
		unzipped, err := gzip.NewReader(text)
		if err != nil {
			return nil, err
		}
		return bufio.NewReaderSize(unzipped, maxLine), nil
	case bytes.HasPrefix(start, []byte("\xff\xfe")), bytes.HasPrefix(start, []byte("\xfe\xff")):
		decoder := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder()
		return bufio.NewReaderSize(decoder.Reader(text), maxLine), nil
	case otherCompressions[string(start)] != "":
		return nil, fmt.Errorf("the file is compressed, but not with gzip; use '%s FILE | rlstore simulate ... -'",
			otherCompressions[string(start)])
	}
	return text, nil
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

// isDamage reports whether an error means that a gzipped file is cut off or corrupt.
func isDamage(err error) bool {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	return corrupt || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, gzip.ErrChecksum) ||
		errors.Is(err, gzip.ErrHeader)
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
