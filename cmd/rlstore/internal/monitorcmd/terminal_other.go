//go:build !linux

package monitorcmd

import (
	"errors"
	"os"
)

// enableCbreak is only implemented for Linux. Elsewhere, top prints its table once.
func enableCbreak(*os.File) (restore func(), err error) { return nil, errors.ErrUnsupported }
