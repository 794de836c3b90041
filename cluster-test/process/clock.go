package process

import (
	"encoding/binary"
	"errors"
	"os"
	"time"

	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// SetClock sets how far the clock that [OpenClock] reads from this file is ahead of the machine's.
func SetClock(file string, shift time.Duration) error {
	return Overwrite(file, binary.LittleEndian.AppendUint64(nil, uint64(shift)))
}

// Overwrite changes a file with a single write, so that readers see either the old or the new bytes.
func Overwrite(file string, b []byte) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	return errors.Join(err, f.Close())
}

// OpenClock returns a clock that follows [SetClock] at once. The file must exist.
func OpenClock(file string) (clustertime.Clock, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	return func() int64 {
		var shift [8]byte
		if _, err := f.ReadAt(shift[:], 0); err != nil {
			panic(err)
		}
		return clustertime.MonotonicClock() + int64(binary.LittleEndian.Uint64(shift[:]))
	}, nil
}
