package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// directory is a destination in the file system. It may be a network share that several nodes use.
type directory struct {
	path, node    string
	reads, writes *semaphore.Weighted // bound the threads that a hanging share can hold
}

func newDirectory(path, node string) *directory {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return &directory{path: path, node: node, reads: semaphore.NewWeighted(4), writes: semaphore.NewWeighted(1)}
}

// abandonable runs f, but returns when ctx ends. System calls on files can't be canceled.
func abandonable[T any](ctx context.Context, slots *semaphore.Weighted, f func() (T, error)) (none T, _ error) {
	if err := slots.Acquire(ctx, 1); err != nil {
		return none, err
	}
	var result T
	done := make(chan error, 1)
	go func() {
		defer slots.Release(1)
		var err error
		result, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func (d *directory) list(ctx context.Context) (map[string]int64, error) {
	return abandonable(ctx, d.reads, func() (map[string]int64, error) {
		entries, err := os.ReadDir(d.path)
		files := map[string]int64{}
		for _, e := range entries {
			if info, err := os.Stat(filepath.Join(d.path, e.Name())); err == nil && info.Mode().IsRegular() {
				files[e.Name()] = info.Size()
			}
		}
		return files, unlessMissing(err)
	})
}

func (d *directory) put(ctx context.Context, name string, content *io.SectionReader) error {
	_, err := abandonable(ctx, d.writes, func() (none struct{}, _ error) { return none, d.write(name, content) })
	return err
}

func (d *directory) write(name string, content *io.SectionReader) error {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return err
	}
	// The node always uses the same temporary name, so a crash leaves nothing behind for long.
	withoutTime := name[:strings.LastIndex(name, "-")]
	temp := filepath.Join(d.path, "."+withoutTime+"-"+d.node+".incomplete")
	_ = os.Remove(temp)
	if err := d.checkRoom(uint64(content.Size())); err != nil {
		return err
	}
	file, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(temp) // fails after the rename
	_, err = io.Copy(file, content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(temp, filepath.Join(d.path, name)); err != nil {
		return err
	}
	if dir, err := os.Open(d.path); err == nil {
		_ = dir.Sync() // makes the rename durable; some file systems don't support it
		dir.Close()
	}
	return nil
}

// checkRoom keeps backups from filling the disk, which may also hold the node's data.
func (d *directory) checkRoom(bytes uint64) error {
	free, size, err := disk.Space(d.path)
	if err != nil || size == 0 {
		return nil
	}
	needed := bytes + 2*diskspace.Reserve(size)
	if free < needed {
		return fmt.Errorf("its disk is almost full; free %d MiB, or lower --backup-keep", (needed-free)>>20+1)
	}
	return nil
}

func (d *directory) open(ctx context.Context, name string) (io.ReadCloser, error) {
	return abandonable(ctx, d.reads, func() (io.ReadCloser, error) { return os.Open(filepath.Join(d.path, name)) })
}

func (d *directory) remove(ctx context.Context, name string) error {
	_, err := abandonable(ctx, d.writes, func() (none struct{}, _ error) { return none, os.Remove(filepath.Join(d.path, name)) })
	return unlessMissing(err)
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
