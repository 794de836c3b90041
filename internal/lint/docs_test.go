package lint

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestTestsNamedInTheDocumentationExist(t *testing.T) {
	exists := map[string]bool{}
	pages := map[string][]string{} // by the test that they name
	defined := regexp.MustCompile(`(?m)^func (Test[A-Z]\w*)\(`)
	named := regexp.MustCompile("`(Test[A-Z]\\w*)`")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		switch {
		case d.IsDir() && path != root && strings.HasPrefix(name, "."):
			return filepath.SkipDir
		case d.IsDir() || name == "CHANGELOG.md" || name == "RESULTS.md": // they can name old tests
			return nil
		case strings.HasSuffix(name, "_test.go"), strings.HasSuffix(name, ".md"):
		default:
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if strings.HasSuffix(name, ".md") {
			for _, m := range named.FindAllSubmatch(text, -1) {
				pages[string(m[1])] = append(pages[string(m[1])], path)
			}
			return nil
		}
		for _, m := range defined.FindAllSubmatch(text, -1) {
			exists[string(m[1])] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(pages) == 0 {
		t.Fatal("the documentation names no tests")
	}
	for name, paths := range pages {
		if !exists[name] {
			t.Errorf("%s names %s, which doesn't exist", strings.Join(paths, ", "), name)
		}
	}
}

// Relative links lead to files and headings that exist.
func TestLinksBetweenPagesWork(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s#:]*)(?:#([^)\s]+))?\)`)
	heading := regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor := regexp.MustCompile(`[^\pL\pN _-]`)
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".md") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			target := path
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(path), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", path, m[1], err)
				continue
			}
			if m[2] == "" {
				continue
			}
			page, err := os.ReadFile(target)
			if err != nil {
				return err
			}
			found := false
			for _, h := range heading.FindAllStringSubmatch(string(page), -1) {
				anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")
				found = found || anchor == m[2]
			}
			if !found {
				t.Errorf("%s links to %s#%s, which has no such heading", path, m[1], m[2])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
