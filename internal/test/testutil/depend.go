package testutil

import (
	"io/fs"
	"path/filepath"
	"testing"
)

// DependOn makes go test drop the test's cached result when one of these files, or anything below these directories,
// changes. go test sees only the files that the test process reads, so use this for the inputs of child processes.
func DependOn(t testing.TB, paths ...string) {
	t.Helper()
	for _, path := range paths {
		// go test records the size and time of each entry of a directory that the test lists.
		Must(t, filepath.WalkDir(path, func(_ string, _ fs.DirEntry, err error) error { return err }))
	}
}
