//go:build check

package sdk

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// runPageExample runs the example of the manual in the language of file, where its package is installed.
// The node at url must have the policy demo, with a token left for user:42.
func runPageExample(t *testing.T, url, interpreter, file string) {
	language := map[string]string{".mjs": "js", ".py": "python"}[filepath.Ext(file)]
	const page = "../docs/other-languages.md"
	code := firstMatch(t, page, "(?s)```"+language+"\n(.*?)```")
	code = regexp.MustCompile(`http://127\.0\.0\.1:810[123]`).ReplaceAllString(code, url)
	testutil.Must(t, os.WriteFile(file, []byte(code), 0o600))
	out := mustRun(t, filepath.Dir(file), nil, interpreter, file)
	if !regexp.MustCompile(`(?m)^allowed, \d+ left$`).MatchString(out) {
		t.Errorf("the example in %s printed %q, want an allowed take", page, out)
	}
}
