package doctest

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	// practiceLink is how a page sends its reader to the setup for its commands.
	practiceLink = "(practice.md#try-the-commands-of-other-pages)"
	// clusterLink does that for commands that need three processes.
	clusterLink = "(practice.md#start-the-cluster)"
	// setupMark separates a page from the steps around it.
	setupMark = "<!-- practice.md -->\n"
)

// ReadWithSetup reads a page. If it refers to the setup in practice.md, the result has those steps around it.
func ReadWithSetup(t *testing.T, file string) string {
	t.Helper()
	page := testutil.ReadFile(t, file)
	needsCluster := strings.Contains(page, clusterLink)
	if !needsCluster && !strings.Contains(page, practiceLink) {
		return page
	}
	practice := testutil.ReadFile(t, filepath.Join(filepath.Dir(file), "practice.md"))
	section := func(heading string) string {
		m := regexp.MustCompile(`(?ms)^#+ ` + heading + `\n(.*?)(?:^##|\z)`).FindStringSubmatch(practice)
		if m == nil {
			t.Fatalf("practice.md has no section %q", heading)
		}
		return m[1]
	}
	if needsCluster {
		return section("Prepare your shell") + section("Start the cluster") + setupMark + page + setupMark
	}
	before := section("Prepare your shell") + section("Try the commands of other pages")
	after := section("Stop rlstore dev") + section("End the practice")
	return before + setupMark + page + setupMark + after
}

// WithoutSetup removes what [ReadWithSetup] has added.
func WithoutSetup(text string) string {
	if parts := strings.Split(text, setupMark); len(parts) == 3 {
		return parts[1]
	}
	return text
}
