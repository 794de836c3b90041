package doctest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	fencedCode = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")
	inlineCode = regexp.MustCompile("`([^`\n]+)`")
)

// Code returns the one piece of code that contains text, in the section of a page that has this heading. It may be a
// block, or stand in a sentence. A block takes precedence.
func Code(t *testing.T, page, heading, text string) string {
	t.Helper()
	_, section, _ := strings.Cut(testutil.ReadFile(t, page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var found []string
	for _, kind := range []*regexp.Regexp{fencedCode, inlineCode} {
		for _, m := range kind.FindAllStringSubmatch(section, -1) {
			if strings.Contains(m[1], text) && !slices.Contains(found, m[1]) {
				found = append(found, m[1])
			}
		}
		if len(found) > 0 {
			break
		}
	}
	if len(found) != 1 {
		t.Fatalf("the section %q of %s has %d pieces of code with %q, want 1", heading, page, len(found), text)
	}
	return found[0]
}
