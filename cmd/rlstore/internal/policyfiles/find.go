package policyfiles

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// source is a file that may have policies.
type source struct {
	path     string // "-" is standard input
	inFolder bool   // the user didn't name it, so it may be something else
}

// Skip is a file or folder that a command doesn't read.
type Skip struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`

	MayHavePolicies bool `json:"-"` // so --prune can't tell which policies the files lack
}

// finder turns files and folders into a list of files. Every entry of a folder ends up in sources or in Skipped.
type finder struct {
	recursive bool

	sources   []source
	Skipped   []Skip
	HasFolder bool
	firstPath map[string]string // by path without symbolic links
}

// add adds a path that the user named. If a file can't be read, parsing it reports that.
func (f *finder) add(path string) error {
	if info, err := os.Stat(path); path != "-" && err == nil && info.IsDir() {
		f.HasFolder = true
		return f.addFolder(path)
	}
	f.addFile(source{path: path})
	return nil
}

func (f *finder) addFile(s source) {
	if f.isNew(s.path) {
		f.sources = append(f.sources, s)
	}
}

func (f *finder) addFolder(folder string) error {
	if !f.isNew(folder) {
		return nil
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(folder, e.Name())
		info, err := os.Stat(path) // unlike e, it follows links, such as those in a mounted ConfigMap
		isFolder := err == nil && info.IsDir()
		switch {
		case strings.HasPrefix(e.Name(), "."):
			f.skip(path, "hidden", false)
		case isFolder && f.recursive:
			if err := f.addFolder(path); err != nil {
				return err
			}
		case isFolder:
			f.skip(path, "a folder; add -R to read it", mayHavePolicies(path))
		case !hasPolicyExtension(path) && err != nil:
			f.skip(path, "a broken link", true) // it may stand for a folder
		case !hasPolicyExtension(path):
			f.skip(path, "not .yaml, .yml or .json", false)
		case err == nil && !info.Mode().IsRegular(): // reading a pipe could block forever
			f.skip(path, "not a regular file", true)
		default:
			f.addFile(source{path: path, inFolder: true})
		}
	}
	return nil
}

func (f *finder) skip(path, reason string, mayHavePolicies bool) {
	f.Skipped = append(f.Skipped, Skip{path, reason, mayHavePolicies})
}

// isNew reports whether path leads to a file or folder for the first time. That also ends loops of links.
func (f *finder) isNew(path string) bool {
	target := path
	if abs, err := filepath.Abs(path); err == nil {
		if resolved, err := filepath.EvalSymlinks(abs); err == nil {
			target = resolved
		}
	}
	if first, ok := f.firstPath[target]; ok {
		f.skip(path, fmt.Sprintf("already read as %s", first), false)
		return false
	}
	if f.firstPath == nil {
		f.firstPath = map[string]string{}
	}
	f.firstPath[target] = path
	return true
}

func hasPolicyExtension(path string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(path)))
}

// mayHavePolicies reports whether -R would find any file to read in folder.
func mayHavePolicies(folder string) bool {
	f := finder{recursive: true}
	return f.addFolder(folder) != nil || len(f.sources) > 0
}
