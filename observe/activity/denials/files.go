package denials

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// file identifies a file of records, with its size and modification time when it was listed.
type file struct {
	number   int
	size     int64
	modified time.Time
}

func (l *Log) path(f file) string {
	return filepath.Join(l.dir, fmt.Sprintf("%09d.jsonl", f.number))
}

// listFiles returns the files, oldest first.
func (l *Log) listFiles() (files []file) {
	entries, _ := os.ReadDir(l.dir) // someone may have deleted it
	for _, e := range entries {
		number, errName := strconv.Atoi(strings.TrimSuffix(e.Name(), ".jsonl"))
		if info, err := e.Info(); err == nil && errName == nil {
			files = append(files, file{number, info.Size(), info.ModTime()})
		}
	}
	return files
}

// flush moves the pending records to a file. If that fails, they count as unrecorded.
func (l *Log) flush() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.mu.Lock()
	records := l.pending
	l.resetPending()
	l.mu.Unlock()
	err := l.write(records)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, r := range records {
			l.addPending(&api.Denial{Policy: r.Policy}, r.Count, r.First, r.Last)
		}
	}
	return err
}

// write deletes old files to make room, then appends records to the newest file.
func (l *Log) write(records map[subject]*api.Denial) error {
	if len(records) == 0 {
		return nil
	}
	lines := bytes.NewBufferString("\n") // ends a line that a crash has cut short
	// Searches rely on this order.
	byTime := func(a, b *api.Denial) int { return a.First.Compare(b.First) }
	for _, r := range slices.SortedFunc(maps.Values(records), byTime) {
		if err := json.NewEncoder(lines).Encode(r); err != nil {
			return err
		}
	}
	newest, err := l.makeRoom(int64(lines.Len()))
	if err != nil {
		return err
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

// makeRoom deletes the oldest files until n more bytes fit, and returns the file to append them to.
func (l *Log) makeRoom(n int64) (newest file, err error) {
	files, total := l.listFiles(), n
	l.noteFiles(time.Now(), files)
	for _, f := range files {
		total += f.size
		newest = f
	}
	for _, f := range files {
		if total <= l.maxBytes {
			break
		}
		if err := os.Remove(l.path(f)); err != nil {
			return file{}, err
		}
		total -= f.size
	}
	// A file spans at most a day, so that new records don't keep old ones from expiring.
	isFromToday := newest.modified.Truncate(day).Equal(time.Now().Truncate(day))
	if newest.size >= fileBytes || newest.size > 0 && !isFromToday {
		newest.number++
	}
	return newest, nil
}

// expire deletes the files whose last record is older than maxAge. passed is a time that has certainly passed.
func (l *Log) expire(passed time.Time) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	files := l.listFiles()
	for i, f := range files {
		if passed.Sub(f.modified) <= maxAge {
			break
		}
		if i == len(files)-1 { // without any file, the record would look lost
			if err := os.WriteFile(l.path(file{number: f.number + 1}), nil, 0o600); err != nil {
				return err
			}
		}
		if err := os.Remove(l.path(f)); err != nil {
			return err
		}
	}
	return nil
}
