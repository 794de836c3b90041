package activity

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

const (
	// flushEvery limits how much a crash can lose.
	flushEvery = 10 * time.Second
	// fileBytes is the size at which a new file is started.
	fileBytes = 256 << 10

	// These bound the work between two flushes. Any further denials are only counted.
	// Small batches are exempt from maxOps, because their requests cost far more than a record.
	maxRecords = 2_000 // of one policy
	maxOps     = 50_000
	smallBatch = 16
)

// Denials keeps denials in a directory. Each file is numbered and has one JSON line per record. A
// record without a key counts the denials that were not recorded. Denials is safe for concurrent use.
type Denials struct {
	dir      string
	maxBytes int64

	flushMu sync.Mutex // held while pending records move to a file

	mu      sync.Mutex // guards the rest
	pending map[subject]*api.Denial
	shares  fair.Share // of pending, by policy
	ops     int        // looked at since the last flush
}

// subject is what repeated denials have in common.
type subject struct {
	policy, key, limit string
	shadowed           bool
}

func subjectOf(d *api.Denial) subject { return subject{d.Policy, d.Key, d.LimitName, d.Shadowed} }

// NewDenials returns a record that uses at most maxBytes in dir. Call Run to write it.
func NewDenials(dir string, maxBytes int64) *Denials {
	return &Denials{dir: dir, maxBytes: maxBytes, pending: map[subject]*api.Denial{}, shares: fair.Share{Total: 2 * maxRecords}}
}

// Add records the denials of a batch with ops operations, of which count were denied. It does not retain
// references to the caller's memory.
func (l *Denials) Add(now time.Time, ops int, count uint64, denials iter.Seq[*api.Denial]) {
	now = now.UTC().Truncate(time.Millisecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops += ops
	if ops <= smallBatch || l.ops <= maxOps {
		for d := range denials {
			if l.add(now, d, 1) {
				count--
			}
		}
	}
	if count > 0 {
		l.add(now, &api.Denial{}, count)
	}
}

// add returns false if there is no room.
func (l *Denials) add(now time.Time, d *api.Denial, count uint64) bool {
	r := l.pending[subjectOf(d)]
	if r == nil {
		policy := api.Hash(d.Policy)
		if d.Key != "" && !l.shares.Fits(policy, 1) {
			return false
		}
		l.shares.Add(policy, 1)
		r = new(*d)
		r.First, r.Policy, r.Key, r.LimitName = now, strings.Clone(d.Policy), strings.Clone(d.Key), strings.Clone(d.LimitName)
		l.pending[subjectOf(r)] = r
	}
	r.Last, r.Count = now, r.Count+count
	return true
}

// Run writes records until ctx ends. While diskLow returns true, they stay in memory.
func (l *Denials) Run(ctx context.Context, diskLow func() bool, log *slog.Logger) {
	for tick, last := time.Tick(flushEvery), false; !last; {
		select {
		case <-tick:
		case <-ctx.Done():
			last = true
		}
		if diskLow() {
			continue
		}
		if err := l.flush(); err != nil {
			log.Warn("could not write the record of denials; takes are not affected", "error", err)
		}
	}
}

// file is one of the files, as it was when they were listed.
type file struct {
	number int
	size   int64
}

func (l *Denials) path(f file) string {
	return filepath.Join(l.dir, fmt.Sprintf("%09d.jsonl", f.number))
}

// list returns the files, oldest first.
func (l *Denials) list() (files []file) {
	entries, _ := os.ReadDir(l.dir) // it doesn't exist before the first denial
	for _, e := range entries {
		number, errName := strconv.Atoi(strings.TrimSuffix(e.Name(), ".jsonl"))
		if info, err := e.Info(); err == nil && errName == nil {
			files = append(files, file{number, info.Size()})
		}
	}
	return files
}

// flush deletes old files to make room, then appends the pending records to the newest file.
func (l *Denials) flush() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.mu.Lock()
	records := l.pending
	l.pending, l.shares, l.ops = map[subject]*api.Denial{}, fair.Share{Total: l.shares.Total}, 0
	l.mu.Unlock()
	if len(records) == 0 {
		return nil
	}
	lines := bytes.NewBufferString("\n") // ends a line that a crash has cut short
	for _, r := range records {
		if err := json.NewEncoder(lines).Encode(r); err != nil {
			return err
		}
	}
	files, total, newest := l.list(), int64(lines.Len()), file{}
	for _, f := range files {
		total, newest = total+f.size, f
	}
	if newest.size >= fileBytes {
		newest.number++
	}
	for ; total > l.maxBytes && len(files) > 0; files = files[1:] {
		if err := os.Remove(l.path(files[0])); err != nil {
			return err
		}
		total -= files[0].size
	}
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(l.path(newest), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = lines.WriteTo(f)
	return errors.Join(err, f.Close())
}
