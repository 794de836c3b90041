package lint

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const root = "../../.."

// readFiles returns the text of the repository's files that end with suffix, by path. It skips the directories
// that the go command ignores.
func readFiles(t *testing.T, suffix string) map[string]string {
	texts := map[string]string{}
	testutil.Must(t, fs.WalkDir(os.DirFS(root), ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || file == ".":
			return err
		case d.IsDir() && ignoredDir.MatchString(d.Name()):
			return fs.SkipDir
		case strings.HasSuffix(file, suffix):
			texts[file] = testutil.ReadFile(t, path.Join(root, file))
		}
		return nil
	}))
	return texts
}

var ignoredDir = regexp.MustCompile(`^(testdata$|node_modules$|[._])`)

// findAll returns the first group of each match of a pattern.
func findAll(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func TestTestsNamedInTheDocumentationExist(t *testing.T) {
	var tests []string
	for _, code := range readFiles(t, "_test.go") {
		tests = append(tests, findAll(`(?m)^func (Test[A-Z]\w*)\(`, code)...)
	}
	checked := 0
	for page, text := range readFiles(t, ".md") {
		if path.Base(page) == "CHANGELOG.md" { // it can name old tests
			continue
		}
		for _, name := range findAll("`(Test[A-Z]\\w*)`", text) {
			checked++
			if !slices.Contains(tests, name) {
				t.Errorf("%s names %s, which doesn't exist", page, name)
			}
		}
	}
	if checked == 0 {
		t.Fatal("the documentation names no tests")
	}
}

// Relative links lead to files and headings that exist.
func TestLinksBetweenPagesWork(t *testing.T) {
	notInAnchor := regexp.MustCompile(`[^\pL\pN _-]`)
	pages := readFiles(t, ".md")
	for page, text := range pages {
		for _, link := range findAll(`\]\(([^)\s:]+)\)`, text) {
			file, anchor, _ := strings.Cut(link, "#")
			target := page
			if file != "" {
				target = path.Join(path.Dir(page), file)
			}
			hasAnchor := func(heading string) bool {
				words := notInAnchor.ReplaceAllString(strings.ToLower(heading), "")
				return anchor == strings.ReplaceAll(words, " ", "-")
			}
			if _, err := os.Stat(path.Join(root, target)); err != nil {
				t.Errorf("%s links to %s: %v", page, link, err)
			} else if anchor != "" && !slices.ContainsFunc(findAll(`(?m)^#+ (.+)$`, pages[target]), hasAnchor) {
				t.Errorf("%s links to %s, which has no such heading", page, link)
			}
		}
	}
}

func TestLinkedFunctionsExist(t *testing.T) {
	link := regexp.MustCompile("\\[`(\\w+)`\\]\\((\\S+?\\.go)\\)")
	for _, page := range []string{"README.md", "docs/ARCHITECTURE.md"} {
		for _, m := range link.FindAllStringSubmatch(testutil.ReadFile(t, path.Join(root, page)), -1) {
			code := testutil.ReadFile(t, path.Join(root, path.Dir(page), m[2]))
			if !slices.Contains(findAll(`(?m)^func (?:\(.*?\) )?(\w+)`, code), m[1]) {
				t.Errorf("%s links to %s in %s, which has no such function", page, m[1], m[2])
			}
		}
	}
}

// The map names only paths that exist, and leaves out no package that a newcomer would see.
func TestTheCodeMapMatchesTheTree(t *testing.T) {
	page := testutil.ReadFile(t, filepath.Join(root, "docs", "ARCHITECTURE.md"))
	for _, m := range regexp.MustCompile("`([a-z-]+/[a-z_/.-]+)`").FindAllStringSubmatch(page, -1) {
		if _, err := os.Stat(filepath.Join(root, m[1])); err != nil && !strings.HasPrefix(m[1], "hashicorp/") {
			t.Errorf("ARCHITECTURE.md names %s: %v", m[1], err)
		}
	}
	packages := goList(t, "./...")
	overview, _, _ := strings.Cut(page, "## Entry points")
	for _, word := range findAll("(?:► | `)([a-z/]*[a-z])[ `]", overview) {
		if !slices.ContainsFunc(packages, func(pkg string) bool { return strings.HasSuffix(pkg, "/"+word) }) {
			t.Errorf("the overview in ARCHITECTURE.md names %s, which is not a package", word)
		}
	}
	for _, parent := range []string{"client", "fsm", "httpapi", "internal", "limiter", "observe", "raftnode", "server"} {
		files, err := filepath.Glob(filepath.Join(root, parent, "*", "*.go"))
		testutil.Must(t, err)
		for _, file := range files {
			if dir := parent + "/" + filepath.Base(filepath.Dir(file)); !strings.Contains(page, "`"+dir+"`") {
				t.Fatalf("ARCHITECTURE.md doesn't mention %s", dir)
			}
		}
	}
}

// The manual describes today's product. What a feature needs after an upgrade stands in upgrade.md and in its error.
func TestOnlyTheUpgradeGuideNamesFormats(t *testing.T) {
	pages := map[string]string{"openapi.yaml": testutil.ReadFile(t, path.Join(root, "openapi.yaml"))}
	manual := regexp.MustCompile(`^(README|docs/[^/]+|sdk/[^/]+/README)\.md$`)
	for page, text := range readFiles(t, ".md") {
		if manual.MatchString(page) {
			pages[page] = text
		}
	}
	delete(pages, "docs/upgrade.md")
	delete(pages, "docs/ARCHITECTURE.md")
	for page, text := range pages {
		for _, words := range findAll(`(?i)\b(formats?\s+\d+)`, text) {
			t.Errorf("%s says %q; move that to docs/upgrade.md", page, words)
		}
	}
}

// An interactive zsh, as on a Mac, knows no comments: it passes them to the command.
func TestCommandsForPastingHaveNoComments(t *testing.T) {
	data := regexp.MustCompile(`(?ms)<<-?'?[A-Z]+\b.*?^\s*[A-Z]+$|'[^']*'|"[^"]*"`) // here-documents and strings
	for page, text := range readFiles(t, ".md") {
		for _, block := range findAll("(?ms)^ *```(?:sh|bash|shell|zsh)\n(.*?)^ *```$", text) {
			for _, comment := range findAll(`(?:^|\s)(#.*)`, data.ReplaceAllString(block, "…")) {
				t.Errorf("%s has the comment %q among its commands; say that in the text", page, comment)
			}
		}
	}
}
