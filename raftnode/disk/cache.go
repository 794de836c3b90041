package disk

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cacheBytes bounds the cache of each group. Raft's own cache is bounded by the number of
// entries, and some are 2,000 times as large as others.
const cacheBytes = 4 << 20

// cachedLog keeps the newest entries of a log in memory, so that a leader doesn't have to read from disk
// for a follower that is keeping up.
type cachedLog struct {
	Log

	mu     sync.Mutex
	recent []*raft.Log // consecutive, up to the last entry of the log
	bytes  int         // total size of recent; at most cacheBytes
}

// entrySize estimates the size of an entry, including its index, term, type and time.
func entrySize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + 96 }

func (c *cachedLog) GetLog(index uint64, l *raft.Log) error {
	c.mu.Lock()
	cached := entryAt(c.recent, index)
	c.mu.Unlock()
	if cached == nil {
		return c.Log.GetLog(index, l)
	}
	*l = *cached
	return nil
}

// entryAt returns the entry at index, or nil. logs must be consecutive.
func entryAt(logs []*raft.Log, index uint64) *raft.Log {
	if len(logs) == 0 || index < logs[0].Index || index-logs[0].Index >= uint64(len(logs)) {
		return nil
	}
	return logs[index-logs[0].Index]
}

func (c *cachedLog) StoreLogs(logs []*raft.Log) error {
	if err := c.Log.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		c.recent = append(c.recent, l)
		c.bytes += entrySize(l)
	}
	for c.bytes > cacheBytes {
		c.bytes -= entrySize(c.recent[0])
		c.recent[0] = nil // frees the memory
		c.recent = c.recent[1:]
	}
	return nil
}

// DeleteRange empties the cache if the range overlaps it.
func (c *cachedLog) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	if len(c.recent) > 0 && last >= c.recent[0].Index {
		c.recent, c.bytes = nil, 0
	}
	c.mu.Unlock()
	return c.Log.DeleteRange(first, last)
}
