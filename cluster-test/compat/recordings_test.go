//go:build check

package compat

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

var recording = regexp.MustCompile(`/testdata/(format\d|node\.json)`)

// Other tests replay these files to show that a format hasn't changed. They would pass again with new recordings.
func TestTheRecordingsOfEachReleaseAreUnchanged(t *testing.T) {
	forEach(t, releases, func(t *testing.T, old *version) {
		checked := 0
		testutil.Must(t, filepath.WalkDir(old.src, func(path string, d fs.DirEntry, err error) error {
			name := strings.TrimPrefix(path, old.src)
			if err != nil || d.IsDir() || !recording.MatchString(name) {
				return err
			}
			checked++
			if now, err := os.ReadFile(current.src + name); err != nil || string(now) != testutil.ReadFile(t, path) {
				t.Errorf("%s is not as in %s; restore it from commit %.8s, and add a new format",
					name[1:], old.name, old.commit)
			}
			return nil
		}))
		if checked == 0 {
			t.Errorf("found no recordings in %s", old.name)
		}
	})
}
