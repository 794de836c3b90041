// Package powerfs is an in-memory file system that can simulate a power failure. It implements disk.FS.
//
// Like a kernel, it distinguishes what was written from what has reached the disk. After a power failure, each unsynced
// sector may hold any of the contents that it has had since its last sync, a file that has grown may be too short, and
// any change to a directory since its last sync may be undone. Syncing a file doesn't make its directory entry durable.
//
// A failed sync behaves as it does on Linux: the affected sectors stay readable, but no later sync writes them unless
// they are modified again.
package powerfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// Path is the path of the top directory.
const Path = "/log"

const sector = 512

// Dir is the top directory. The zero value is empty. It is safe for concurrent use.
type Dir struct {
	mu   sync.Mutex // guards everything, also in inodes and mounts
	root *inode
}

// inode is a file or a directory.
type inode struct {
	data     []byte
	diskSize int              // its size on disk
	older    map[int][][]byte // by sector: its earlier contents since the last sync
	dropped  map[int][]byte   // by sector: what the disk has instead, because a sync has failed

	names, diskNames map[string]*inode
	changes          []nameChange // since the last sync, oldest first
}

// nameChange removes one name from a directory and adds another, in one step. Either may be "".
type nameChange struct {
	removed, added string
	inode          *inode
}

func newInode() *inode {
	return &inode{
		older: map[int][][]byte{}, dropped: map[int][]byte{}, names: map[string]*inode{}, diskNames: map[string]*inode{},
	}
}

func (c nameChange) applyTo(names map[string]*inode) {
	delete(names, c.removed)
	if c.added != "" {
		names[c.added] = c.inode
	}
}

func (n *inode) rename(c nameChange) {
	c.applyTo(n.names)
	n.changes = append(n.changes, c)
}

func (n *inode) write(b []byte, at int) {
	end := at + len(b)
	n.data = append(n.data, make([]byte, max(0, end-len(n.data)))...)
	for i := at / sector; i*sector < end; i++ {
		was := n.dropped[i]
		if was == nil {
			was = make([]byte, sector)
			copy(was, n.data[i*sector:])
		}
		delete(n.dropped, i)
		n.older[i] = append(n.older[i], was)
	}
	copy(n.data[at:], b)
}

func (n *inode) sync() {
	n.diskSize = len(n.data)
	clear(n.older)
	for _, c := range n.changes {
		c.applyTo(n.diskNames)
	}
	n.changes = nil
}

func (n *inode) failSync() {
	for i, versions := range n.older {
		n.dropped[i] = versions[0]
	}
	clear(n.older)
}

// CutPower drops a random part of what is not on disk. Kill all mounts first.
func (d *Dir) CutPower(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.root != nil {
		d.root.cutPower(rng, []float64{0.02, 0.3, 1}[rng.IntN(3)])
	}
}

// cutPower loses a share of the unsynced things in a file, or in and below a directory.
func (n *inode) cutPower(rng *rand.Rand, share float64) {
	n.changes = slices.DeleteFunc(n.changes, func(nameChange) bool { return rng.Float64() < share })
	for at, was := range n.dropped {
		copy(n.data[at*sector:], was)
	}
	clear(n.dropped)
	for _, at := range slices.Sorted(maps.Keys(n.older)) {
		if rng.Float64() < share {
			versions := n.older[at]
			copy(n.data[at*sector:], versions[rng.IntN(len(versions))*rng.IntN(2)]) // often the one on disk
		}
	}
	if rng.Float64() < share/2 {
		n.data = n.data[:max(n.diskSize, rng.IntN(len(n.data)+1)/sector*sector)]
	}
	n.sync()
	n.names = maps.Clone(n.diskNames)
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		n.names[name].cutPower(rng, share)
	}
}
