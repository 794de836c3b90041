package replica

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/snapshot"
)

const (
	// surelyEnough is how much a snapshot may be larger than twice the last one. With that much space, it isn't measured.
	surelyEnough = 1 << 30
	// measureEvery is how often a snapshot that doesn't fit is measured again, because it may shrink.
	measureEvery = time.Minute
)

// shortage remembers a snapshot for which the disk had no space.
type shortage struct {
	mu    sync.Mutex
	bytes uint64 // its size; 0 if there is none
	at    time.Time
}

func (s *shortage) set(bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes, s.at = bytes, time.Now()
}

func (s *shortage) get() (bytes uint64, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, s.at
}

// SpaceNeeded returns the sizes of the replica's own snapshot and of its leader's, if they wait for disk space.
func (r *Replica) SpaceNeeded() (own, leaders uint64) {
	own, _ = r.ownShortage.get()
	leaders, _ = r.copyShortage.get()
	return own, leaders
}

func (r *Replica) fits(bytes uint64) bool {
	free, size, err := r.cfg.Disk.Space()
	return err != nil || diskspace.FitsSnapshot(free, size, bytes)
}

// isStillShort reports whether another attempt at a snapshot would be in vain.
func (r *Replica) isStillShort(s *shortage) bool {
	bytes, at := s.get()
	return bytes > 0 && time.Since(at) < measureEvery && !r.fits(bytes)
}

// makeSpace deletes old snapshots if a new one would cut into the reserve. It fails if that one still doesn't fit.
func (r *Replica) makeSpace(s *shortage, bytes uint64) error {
	if free, size, _ := r.cfg.Disk.Space(); diskspace.Missing(free, size, bytes) > 0 {
		r.cfg.Disk.DeleteOldSnapshots()
	}
	if !r.fits(bytes) {
		s.set(bytes)
		return fmt.Errorf("the disk has no space for a snapshot of %d MiB", bytes>>20+1)
	}
	s.set(0)
	return nil
}

// writeIfItFits calls write, unless the disk has no space for a snapshot of the state.
func (r *Replica) writeIfItFits(state snapshot.Capture, write func() error) error {
	measure := func() error {
		bytes, _ := state.WriteTo(io.Discard) // write gets the same error
		return r.makeSpace(&r.ownShortage, uint64(bytes))
	}
	if needed, _ := r.SpaceNeeded(); needed > 0 || !r.fits(2*r.snapshotBytes()+surelyEnough) {
		if err := measure(); err != nil {
			return err
		}
	}
	err := write()
	if errors.Is(err, syscall.ENOSPC) {
		return errors.Join(err, measure())
	}
	return err
}
