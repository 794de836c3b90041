package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAHugeFileIsRefusedUnread(t *testing.T) {
	f := Files{Dir: t.TempDir()}
	path := filepath.Join(f.Dir, "rules.yaml")
	testutil.Must(t, os.WriteFile(path, nil, 0o600))
	testutil.Must(t, os.Truncate(path, 17<<20))
	_, err := f.Check(Options{})
	testutil.Contains(t, "the error", fmt.Sprint(err), "rules.yaml: it is larger than the maximum of 16 MiB")
}
