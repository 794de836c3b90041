package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// markFile exists while the end of a log may not be on disk. It contains the [WALConfig.BootID] of its writer.
// Any other content means that the end may be lost, so the file stays as it is until the replica has caught up.
const markFile = "unsynced"

// noBoot is a mark that matches no boot.
const noBoot = "unknown"

// readMark returns the mark of the log in dir. found is false if the whole log is on disk.
func readMark(files FS, dir string) (boot string, found bool, err error) {
	b, err := files.ReadFile(filepath.Join(dir, markFile))
	if errors.Is(err, os.ErrNotExist) {
		return "", false, nil
	}
	return strings.TrimSpace(string(b)), err == nil, err
}

// updateMark writes or removes the mark, depending on whether syncs are deferred. The caller holds w.syncing.
func (w *WAL) updateMark(deferred bool) error {
	switch {
	case w.syncErr != nil:
		return w.syncErr
	case deferred:
		return replaceFile(w.files.FS, filepath.Join(w.files.dir, markFile), fmt.Appendln(nil, w.boot))
	}
	if err := w.files.FS.Delete(w.files.dir, markFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return w.files.FS.Sync(w.files.dir)
}

// DeferSyncs implements [Entries].
func (w *WAL) DeferSyncs() error {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	if !w.MayHaveLostLog() {
		if err := w.updateMark(true); err != nil {
			return err
		}
	}
	w.files.on.Store(true)
	return nil
}

// Sync implements [Entries].
func (w *WAL) Sync() error {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	if w.syncErr != nil || !w.files.on.Load() {
		return w.syncErr
	}
	if w.syncErr = w.files.flush(); w.syncErr != nil {
		w.spoilMark()
	}
	return w.syncErr
}

// spoilMark makes the next start assume possible log loss, because the kernel may drop the pages that it failed to
// write. It needs no sync, which would fail again: in another boot, the old mark has the same effect.
func (w *WAL) spoilMark() {
	if f, err := w.files.FS.OpenWriter(w.files.dir, markFile); err == nil {
		_, _ = f.WriteAt([]byte(noBoot), 0)
		_ = f.Close()
	}
}

// MayHaveLostLog implements [Entries].
func (w *WAL) MayHaveLostLog() bool { return w.mayHaveLostLog.Load() }

// MarkCaughtUp implements [Entries].
func (w *WAL) MarkCaughtUp() error {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	if err := w.updateMark(w.files.on.Load()); err != nil {
		return err
	}
	w.mayHaveLostLog.Store(false)
	return nil
}

// Close closes the log. If it can put the whole log on disk, the next start can trust it, even after a reboot.
func (w *WAL) Close() error {
	if err := errors.Join(w.wal.Close(), w.Sync()); err != nil {
		return err
	}
	w.syncing.Lock()
	defer w.syncing.Unlock()
	if !w.files.on.Swap(false) || w.MayHaveLostLog() {
		return nil
	}
	return w.updateMark(false)
}
