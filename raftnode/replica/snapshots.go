package replica

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Snapshot writes the group's state to disk, and truncates its log to the given number of bytes.
func (r *Replica) Snapshot(ctx context.Context, trailing uint64) error {
	err := r.reload(func(rc *raft.ReloadableConfig) {
		rc.TrailingLogs = r.Log.TrailingFor(trailing, TrailingMin, trailingMax)
	})
	if err != nil {
		return err
	}
	if err := Await(ctx, r.Raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return nil
}

const (
	// TrailingMin and trailingMax bound how many entries a group keeps behind a snapshot,
	// whatever their size: enough for a follower that was away for a moment, but few enough to
	// read in a second.
	TrailingMin = 64
	trailingMax = 10_240
)

// snapshotBudget is the state of a group's counters at its last snapshot.
type snapshotBudget struct {
	appended uint64 // LogStore.AppendedBytes
	damaged  uint64 // Snapshots.DamagedCount
}

// SnapshotIfDue takes a snapshot if the group has written `every` bytes of log since the last one, or
// if the last one is damaged. It keeps `trailing` bytes of log. The library would count entries, but
// their sizes differ by a factor of 2,000.
func (r *Replica) SnapshotIfDue(ctx context.Context, every, trailing uint64) {
	if r.trans.copying() {
		every *= 8
	}
	appended := r.Log.AppendedBytes()
	damaged := r.Snapshots.DamagedCount()
	if appended-r.budget.appended < every && damaged == r.budget.damaged || ctx.Err() != nil {
		return
	}
	start := time.Now()
	if err := r.Snapshot(ctx, trailing); err != nil {
		r.Logger.Warn("could not take a snapshot; the log keeps growing until one succeeds", "error", err)
		return
	}
	r.budget = snapshotBudget{appended, damaged}
	r.Logger.Info("snapshot taken", "log_bytes", appended, "took", time.Since(start).Round(time.Millisecond))
}

// copyRate is how many bytes of a snapshot a group sends per second to a node without a vote. No commit
// waits for such a node, but the copy shares disks and networks with the log. Three shards use 40% of a
// gigabit link.
const copyRate = 16 << 20

// copyTime returns how long it takes to copy the given number of bytes at copyRate.
func copyTime(bytes int64) time.Duration { return time.Duration(bytes) * (time.Second / copyRate) }

// slowReader reads at copyRate.
type slowReader struct {
	from  io.Reader
	start time.Time
	read  int64
}

// Read implements [io.Reader].
func (r *slowReader) Read(p []byte) (int, error) {
	time.Sleep(copyTime(r.read) - time.Since(r.start))
	n, err := r.from.Read(p)
	r.read += int64(n)
	return n, err
}

// slowly returns a reader for a snapshot that goes to a node without a vote. The node gets as much time
// again to catch up with the log.
func (t *transport) slowly(data io.Reader, size int64) io.Reader {
	t.copyingUntil.Store(new(time.Now().Add(2 * copyTime(size))))
	return &slowReader{from: data, start: time.Now()}
}

// copying reports whether a slow copy is in progress. A new snapshot would delete the entries that the other
// node needs next, so under load, it would never catch up.
func (t *transport) copying() bool {
	until := t.copyingUntil.Load()
	return until != nil && time.Now().Before(*until)
}
