// Package diskspace defines when a disk is too full. Nodes act on these rules, and package health reports the result. A
// disk of unknown size is treated as empty.
package diskspace

import "github.com/rlstore/rlstore/api"

// Reserve returns how many bytes of a disk must stay free.
func Reserve(size uint64) uint64 { return min(size/10, 512<<20) }

// Low reports whether a node has so little space that it transfers leadership of its shards, and rejects takes until it
// has done so.
func Low(free, size uint64) bool { return free < Reserve(size) }

// CanStore reports whether the cluster can count on a node to store entries. If not, its replicas add no safety, get no
// vote and no leadership, and move to other nodes. They accept entries until the disk is [Full], which leaves time for that.
func CanStore(h api.Host) bool { return Missing(h.DiskFree, h.DiskSize, h.DiskNeeded) == 0 }

// Missing returns how many bytes must be freed so that a disk keeps its reserve with a new file of some bytes.
func Missing(free, size, bytes uint64) uint64 { return max(free, Reserve(size)+bytes) - free }

// FitsSnapshot reports whether a snapshot may be written. It may use most of the reserve, because it frees the space of
// the log and of the snapshot before it. The rest keeps the writes of logs from failing.
func FitsSnapshot(free, size, bytes uint64) bool { return size == 0 || free >= bytes+Reserve(size)/4 }

// Full reports whether a node has so little space that it accepts no log entries.
func Full(free, size uint64) bool { return free < Reserve(size)/2 }

// TooManyFull reports whether most of a shard's voters are up, but too few have the disk space to commit.
// up describes the voters that respond.
func TooManyFull(voters int, up []api.Host) bool {
	writable := 0
	for _, m := range up {
		if !Full(m.DiskFree, m.DiskSize) {
			writable++
		}
	}
	return len(up) > voters/2 && writable <= voters/2
}
