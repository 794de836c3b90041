package rules

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/util/bounded"
)

// pollInterval is how often files are checked. Unlike inotify, polling works on all file systems.
const pollInterval = 100 * time.Millisecond

// Files is a [Source] that reads a directory.
type Files struct {
	Root, Dir      string // Dir is inside Root
	WatchRoot      bool   // reload only when Root is replaced
	IgnoreDotFiles bool
	AllowEmpty     bool // a directory without files is valid
}

func (f *Files) Watch(ctx context.Context, _ *slog.Logger, load Loader) {
	root, files := f.rootFingerprint(), f.fingerprint()
	fingerprint, loaded := f.fingerprint, files
	docs, err := f.read()
	err = load(docs, err) // load reports its errors
	// If the service starts without rules, it watches the files too, because they may be written in place.
	if f.WatchRoot && err == nil && len(docs) > 0 {
		fingerprint, loaded = f.rootFingerprint, root
	}
	last := loaded
	for backoff.Sleep(ctx, pollInterval) == nil {
		now := fingerprint()
		if now != loaded && now == last { // the writer seems to be done
			loaded = now
			_ = load(f.read())
		}
		last = now
	}
}

// rootFingerprint returns a string that changes when Root is replaced.
func (f *Files) rootFingerprint() string {
	root := filepath.Clean(f.Root)
	target, errLink := os.Readlink(root)
	link, err := os.Lstat(root)
	if err != nil || errLink != nil {
		return fmt.Sprint(err)
	}
	return fmt.Sprint(target, link.ModTime())
}

// fingerprint returns a string that changes with Root or any file.
func (f *Files) fingerprint() string {
	var text strings.Builder
	err := f.walk("", func(name string, file fs.FileInfo) error {
		fmt.Fprintln(&text, name, file.Size(), file.Mode(), file.ModTime().UnixNano())
		return nil
	})
	configMap, _ := os.Readlink(filepath.Join(f.Dir, "..data"))
	return fmt.Sprint(f.rootFingerprint(), text.String(), configMap, err)
}

// Check reads the files once. It returns the warnings, and an error if the files are invalid or missing.
func (f *Files) Check(options Options) ([]Warning, error) {
	docs, err := f.read()
	warnings, voided := Lint(docs)
	_, invalid := Build(docs, options)
	return warnings, errors.Join(err, voided, invalid)
}

// read returns the files that it can parse, and the errors of the others.
func (f *Files) read() (docs []Document, err error) {
	var errs []error
	err = f.walk("", func(name string, _ fs.FileInfo) error {
		text, err := bounded.ReadFile(filepath.Join(f.Dir, name))
		if err != nil {
			return err
		}
		if d, err := Parse(name, text); err != nil {
			errs = append(errs, err)
		} else {
			docs = append(docs, d)
		}
		return nil
	})
	if err != nil {
		errs = append(errs, fmt.Errorf("%w; check RUNTIME_ROOT", err))
	}
	if docs == nil && errs == nil && !f.AllowEmpty {
		return nil, fmt.Errorf("%s has no files, so no rules were loaded from it; "+
			"check RUNTIME_ROOT, or set HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED=false", f.Dir)
	}
	return docs, errors.Join(errs...)
}

// walk visits the files below dir. A mounted ConfigMap consists of links into directories whose names start
// with "..", so walk follows links and skips those directories.
func (f *Files) walk(dir string, visit func(name string, file fs.FileInfo) error) error {
	entries, err := os.ReadDir(filepath.Join(f.Dir, dir))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "..") || f.IgnoreDotFiles && strings.HasPrefix(e.Name(), ".") {
			continue
		}
		name := filepath.Join(dir, e.Name())
		file, err := os.Stat(filepath.Join(f.Dir, name))
		if err == nil && file.IsDir() {
			err = f.walk(name, visit)
		} else if err == nil && file.Mode().IsRegular() {
			err = visit(name, file)
		}
		if err != nil {
			return err
		}
	}
	return err
}
