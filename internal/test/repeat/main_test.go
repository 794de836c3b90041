package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The script stands for a package whose TestFlaky fails in its second run.
const script = `#!/bin/sh
echo "$@" >>runs
if [ "$2" = '^TestFlaky$' ] && [ "$(grep -c Flaky runs)" = 2 ]; then echo "got 1, want 2"; exit 1; fi
echo chatter
`

func TestTheLastLinesNameTheTestsThatFailed(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "a.test")
	testutil.Must(t, os.WriteFile(program, []byte(script), 0o700))
	var out strings.Builder
	err := repeat(&out, []test{{program, dir, "a", "TestGood"}, {program, dir, "a", "TestFlaky"}}, 3, 5, 1)
	testutil.Equal(t, "the error", fmt.Sprint(err), "FAILED   a TestFlaky, in 1 of 3 runs")
	testutil.Contains(t, "the output", out.String(), "got 1, want 2\n", "2 tests, 15 times each")
	testutil.Equal(t, "passed runs are shown", strings.Contains(out.String(), "chatter"), false)
	testutil.Equal(t, "processes", strings.Count(testutil.ReadFile(t, filepath.Join(dir, "runs")), "count=5\n"), 6)
}
