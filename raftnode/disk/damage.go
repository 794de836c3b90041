package disk

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"syscall"

	bbolterrors "go.etcd.io/bbolt/errors"
)

// ErrDamaged marks errors about corrupt or missing data. An I/O error or a full disk is not damage, because
// the data may be intact.
var ErrDamaged = errors.New("damaged")

var errChecksum = errors.New("wrong checksum")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// asDamage marks err as [ErrDamaged], unless it may be temporary. A missing file is damage, because it won't
// come back.
func asDamage(err error) error {
	var path *fs.PathError
	var errno syscall.Errno
	switch {
	case err == nil, errors.Is(err, ErrDamaged):
		return err
	case !errors.Is(err, os.ErrNotExist) && (errors.As(err, &path) || errors.As(err, &errno)):
		return err
	case errors.Is(err, bbolterrors.ErrTimeout): // another process has locked the file
		return err
	}
	return damageError{err}
}

// damageError makes an error match ErrDamaged without changing its text.
type damageError struct{ error }

func (d damageError) Unwrap() []error { return []error{d.error, ErrDamaged} }

// panicAsDamage turns a panic into damage: that is how bbolt and raft-wal react to some
// damaged files. Use it with defer.
func panicAsDamage(err *error) {
	if p := recover(); p != nil {
		*err = damageError{fmt.Errorf("unreadable: %v", p)}
	}
}
