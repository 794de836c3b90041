package replica

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// trailingMin and trailingMax bound how many entries a group keeps behind a snapshot,
	// whatever their size: enough for a follower that was briefly unreachable, but few enough to
	// read in a second.
	trailingMin = 64
	trailingMax = 65_536
)

// snapshotCounters is the state of a group's counters at its last snapshot.
type snapshotCounters struct {
	appended uint64 // LogStore.AppendedBytes
	damaged  uint64 // Snapshots.DamagedCount
}

// SnapshotIfDue takes a snapshot if the group has written `every` bytes of log since the last one, or
// if a damaged snapshot has been found since then. It keeps `trailing` bytes of log, and does nothing while
// the disk is full. We count bytes instead of entries, because entries differ in size by a factor of 2,000.
func (r *Replica) SnapshotIfDue(ctx context.Context, every, trailing uint64) {
	if r.transport.copying() {
		every *= 8 // postpone the snapshot, but keep the log bounded
	}
	appended := r.log.AppendedBytes()
	damaged := r.DamagedSnapshots()
	due := appended-r.atLastSnapshot.appended >= every || damaged != r.atLastSnapshot.damaged
	if !due || r.cfg.KeepsLog != nil && r.cfg.KeepsLog() || r.cfg.DiskFull() || ctx.Err() != nil {
		return
	}
	start := time.Now()
	if err := r.Snapshot(ctx, trailing); err != nil {
		if ctx.Err() == nil {
			r.cfg.Logger.Warn("could not take a snapshot; the log keeps growing until one succeeds", "error", err)
		}
		return
	}
	if damaged != r.atLastSnapshot.damaged {
		r.cfg.Logger.Warn("a snapshot was damaged, so this node has replaced it; check the disk")
	}
	r.cfg.Logger.Info("snapshot taken",
		"log_bytes", appended-r.atLastSnapshot.appended, "took", time.Since(start).Round(time.Millisecond))
	r.atLastSnapshot = snapshotCounters{appended, damaged}
}

// DamagedSnapshots returns how many damaged snapshots were found while the replica was running.
func (r *Replica) DamagedSnapshots() uint64 { return r.snapshots.DamagedCount() }

// Snapshot writes the group's state to disk, and truncates its log to the given number of bytes.
func (r *Replica) Snapshot(ctx context.Context, trailing uint64) error {
	err := r.reload(func(rc *raft.ReloadableConfig) {
		rc.TrailingLogs = r.log.CountNewestWithin(trailing, trailingMin, trailingMax)
	})
	if err != nil {
		return err
	}
	if err := Await(ctx, r.raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return nil
}
