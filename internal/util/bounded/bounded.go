// Package bounded reads user-supplied files up to a size limit, so that a wrong path can't exhaust memory.
package bounded

import (
	"fmt"
	"io"
	"io/fs"
	"os"
)

// MaxSettings is the size limit for files with tokens, certificates, keys or Envoy rules.
const MaxSettings = 16 << 20

// TooLargeError is the limit that an input has exceeded, in bytes.
type TooLargeError int

func (e TooLargeError) Error() string {
	return fmt.Sprintf("it is larger than the maximum of %d MiB", int(e)>>20)
}

// ReadAll is like [io.ReadAll], but fails with a [TooLargeError] after limit bytes.
func ReadAll(r io.Reader, limit int) ([]byte, error) {
	if err := CheckSize(r, limit); err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1)) // a pipe has no size
	if len(data) > limit {
		return nil, TooLargeError(limit)
	}
	return data, err
}

// CheckSize returns a [TooLargeError] if r is a file of more than limit bytes. It reads nothing.
func CheckSize(r io.Reader, limit int) error {
	if f, ok := r.(fs.File); ok {
		if info, err := f.Stat(); err == nil && info.Size() > int64(limit) {
			return TooLargeError(limit)
		}
	}
	return nil
}

// ReadFile is like [os.ReadFile] for a file of up to [MaxSettings] bytes.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := ReadAll(f, MaxSettings)
	if err == TooLargeError(MaxSettings) {
		err = &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return data, err
}
