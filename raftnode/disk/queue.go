package disk

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// MaxWriteBytes is the size at which a write takes no further entries. A call to a follower has the same limit, so it
// needs one sync.
const MaxWriteBytes = 4 << 20

// writeQueue holds entries on their way to the disk.
type writeQueue struct {
	write  func([]*raft.Log) error // must not keep the slice
	failed func() error            // why the disk can't be used any more, or nil

	mu      sync.Mutex    // guards the rest
	pending []*raft.Log   // consecutive, and not on disk yet; the queue's users limit their number
	running bool          // a goroutine is in writePending
	written chan struct{} // closed after the next write
}

// enqueue adds entries. The caller must call writePending afterwards.
func (q *writeQueue) enqueue(logs []*raft.Log) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, logs...)
}

// writePending writes until nothing is pending, or until the disk fails. If another goroutine is already writing,
// it returns at once.
func (q *writeQueue) writePending() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running {
		return
	}
	q.running = true
	for len(q.pending) > 0 && q.failed() == nil {
		logs := nextWrite(q.pending)
		q.mu.Unlock()
		err := q.write(logs)
		q.mu.Lock()
		if err == nil {
			q.pending = slices.Delete(q.pending, 0, len(logs))
		}
		close(q.written)
		q.written = make(chan struct{})
	}
	q.running = false
}

// nextWrite returns the first entries, up to the one that reaches MaxWriteBytes.
func nextWrite(logs []*raft.Log) []*raft.Log {
	bytes := 0
	for i, l := range logs {
		bytes += len(l.Data)
		if bytes >= MaxWriteBytes {
			return logs[:i+1]
		}
	}
	return logs
}

// pendingAt returns a pending entry, or nil.
func (q *writeQueue) pendingAt(index uint64) *raft.Log {
	q.mu.Lock()
	defer q.mu.Unlock()
	return entryAt(q.pending, index)
}

// lastPending returns the last index that is pending, or 0.
func (q *writeQueue) lastPending() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := len(q.pending); n > 0 {
		return q.pending[n-1].Index
	}
	return 0
}

// CapAtDurable caps a commit index at the last entry on disk. Followers must not be told a higher one.
func (q *writeQueue) CapAtDurable(index uint64) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) > 0 {
		return min(index, q.pending[0].Index-1)
	}
	return index
}

// WaitFor returns when the entry at index is on disk, or with an error if the disk failed.
func (q *writeQueue) WaitFor(index uint64) error { return q.wait(context.Background(), index) }

// Flush returns when everything accepted so far is on disk.
func (q *writeQueue) Flush(ctx context.Context) error { return q.wait(ctx, q.lastPending()) }

func (q *writeQueue) wait(ctx context.Context, index uint64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.pending) > 0 && q.pending[0].Index <= index {
		if err := cmp.Or(q.failed(), ctx.Err()); err != nil {
			return err
		}
		written := q.written
		q.mu.Unlock()
		select {
		case <-written:
		case <-ctx.Done():
		}
		q.mu.Lock()
	}
	return nil
}
