package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// smallSegment makes a log start a new file every few batches.
const smallSegment = 8 << 10

func newRand(t *testing.T) *rand.Rand {
	seed := testutil.Seed(t)
	return rand.New(rand.NewPCG(seed, 0))
}

// commands makes n entries of size bytes each. None of them contains the header of an end frame (see
// [isTorn]), which a time with zero nanoseconds could.
func commands(first uint64, n, size int) (logs []*raft.Log) {
	for i := range uint64(n) {
		data := bytes.Repeat([]byte{byte(first+i) | 1}, size)
		if size >= 8 {
			binary.BigEndian.PutUint64(data, first+i)
		}
		at := time.Unix(int64(i), 123456789).UTC()
		logs = append(logs, &raft.Log{Index: first + i, Term: 1, Type: raft.LogCommand, Data: data, AppendedAt: at})
	}
	return logs
}

// neverSynced skips the syncs, which take 20 ms each on a Mac. The tests of power cuts have a file system of their own.
type (
	neverSynced     struct{ FS }
	neverSyncedFile struct{ types.WritableFile }
)

func (neverSynced) Sync(string) error { return nil }
func (neverSyncedFile) Sync() error   { return nil }

func (n neverSynced) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := n.FS.Create(dir, name, size)
	return neverSyncedFile{f}, err
}

func (n neverSynced) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := n.FS.OpenWriter(dir, name)
	return neverSyncedFile{f}, err
}

func (n neverSynced) Overwrite(path string) (types.WritableFile, error) {
	f, err := n.FS.Overwrite(path)
	return neverSyncedFile{f}, err
}

func openLog(t *testing.T, dir string) (*Dir, Log, error) {
	t.Helper()
	d, err := Open(dir)
	testutil.Must(t, err)
	d.segmentSize = smallSegment
	d.files = neverSynced{d.files}
	l, err := d.OpenLog(1, true)
	if err != nil {
		d.Close()
	}
	return d, l, err
}

func mustOpenLog(t *testing.T, dir string) (*Dir, Log) {
	t.Helper()
	d, l, err := openLog(t, dir)
	testutil.Must(t, err)
	return d, l
}

// readAll returns all entries by index.
func readAll(l raft.LogStore) (map[uint64]raft.Log, error) {
	all := map[uint64]raft.Log{}
	first, err1 := l.FirstIndex()
	last, err2 := l.LastIndex()
	err := errors.Join(err1, err2)
	for i := first; i <= last && i > 0 && err == nil; i++ {
		var e raft.Log
		err = l.GetLog(i, &e)
		all[i] = e
	}
	return all, err
}

// flipBit changes one bit of a byte that is not zero.
func flipBit(rng *rand.Rand, content []byte) ([]byte, int) {
	for {
		if at := rng.IntN(len(content)); content[at] != 0 {
			b := bytes.Clone(content)
			b[at] ^= 1 << rng.IntN(8)
			return b, at
		}
	}
}
