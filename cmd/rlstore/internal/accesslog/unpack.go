package accesslog

import (
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/ulikunitz/xz"
)

var errDamaged = errors.New("the compressed data is truncated or damaged")

// otherCompressions has the programs that unpack a file, by its first bytes.
var otherCompressions = map[string]string{"\x28\xb5\x2f\xfd": "zstdcat", "PK\x03\x04": "unzip -p"}

// unpack returns the content of a file whose first four bytes are start. It need not be compressed.
func unpack(file io.Reader, start string) (content io.Reader, err error) {
	switch {
	case strings.HasPrefix(start, "\x1f\x8b"):
		content, err = gzip.NewReader(file)
	case start == "\xfd7zX":
		content, err = xz.NewReader(file)
	case strings.HasPrefix(start, "BZh") && "BZh1" <= start && start <= "BZh9":
		content = bzip2.NewReader(file)
	case otherCompressions[start] != "":
		return nil, fmt.Errorf("the file is compressed, but not with gzip, xz or bzip2; "+
			"use '%s FILE | rlstore simulate ... -'", otherCompressions[start])
	default:
		return file, nil
	}
	return &unpacker{content: content}, asDamage(err)
}

// unpacker fails with errDamaged, unless the file itself can't be read. It repeats its error, because Peek drops one.
type unpacker struct {
	content io.Reader
	err     error
}

func (u *unpacker) Read(p []byte) (n int, _ error) {
	if u.err == nil {
		n, u.err = u.content.Read(p)
	}
	return n, asDamage(u.err)
}

func asDamage(err error) error {
	if _, unreadable := errors.AsType[*fs.PathError](err); err == nil || err == io.EOF || unreadable {
		return err
	}
	return errDamaged
}
