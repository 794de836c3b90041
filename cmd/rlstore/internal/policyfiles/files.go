// Package policyfiles finds and parses the policy files passed to a command, usually with -f.
package policyfiles

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/util/bounded"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// Input is the flags -f and -R of commands that read policies, and the files that they stand for.
type Input struct {
	Paths []string
	// Alternatives lets several files have a policy of the same name.
	Alternatives bool
	finder
}

// Register adds the flags to cmd.
func (p *Input) Register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&p.Paths, "file", "f", nil,
		"`file` or directory with policies, or - for standard input; can be repeated")
	cmd.Flags().BoolVarP(&p.recursive, "recursive", "R", false, "also read subdirectories")
}

// ParseArgs adds the arguments to p.Paths.
func (p *Input) ParseArgs(_ *cobra.Command, args []string) error {
	if p.Paths = append(p.Paths, args...); len(p.Paths) == 0 {
		return cli.Usagef("missing -f FILE; use - to read standard input")
	}
	return nil
}

// File is a file with policies or errors.
type File struct {
	Path string
	Docs []policydoc.Doc
	Errs []api.FieldError
}

// Parse finds and parses the files. It prints their errors, and what it skips. It returns at least one file, so
// without errors there is at least one policy.
func (p *Input) Parse(a *cli.App) (files []File, err error) {
	for _, path := range p.Paths {
		if err := p.add(path); err != nil {
			return nil, cli.InvalidUsage(err)
		}
	}
	fileOf := map[string]string{} // by policy
	for _, s := range p.sources {
		f, skipReason := parseFile(a, s)
		if skipReason != "" {
			p.skip(s.path, skipReason, false)
			continue
		}
		for _, d := range f.Docs {
			if other, ok := fileOf[d.Policy.Name]; ok && !p.Alternatives {
				message := fmt.Sprintf("policy %s is also in %s", d.Policy.Name, other)
				f.Errs = append(f.Errs, api.FieldError{Line: d.Line, Message: message})
			}
			fileOf[d.Policy.Name] = f.Path
		}
		files = append(files, f)
	}
	for _, s := range p.Skipped {
		fmt.Fprintf(a.Stderr, "skipped %s: %s\n", safetext.Line(s.Path), s.Reason)
	}
	for _, f := range files {
		PrintErrors(a, f.Path, f.Errs)
	}
	if len(files) == 0 {
		return nil, cli.Usagef("%s has no .yaml, .yml or .json files with policies", strings.Join(p.Paths, ", "))
	}
	return files, nil
}

// Policies is like Parse, but returns the policies of all files. If a file has errors, it returns ifBroken.
func (p *Input) Policies(a *cli.App, ifBroken error) (docs []policydoc.Doc, err error) {
	files, err := p.Parse(a)
	for _, f := range files {
		if len(f.Errs) > 0 {
			return nil, ifBroken
		}
		docs = append(docs, f.Docs...)
	}
	return docs, err
}

// parseFile parses a file, or says why it can be skipped.
func parseFile(a *cli.App, s source) (f File, skipReason string) {
	f.Path = s.path
	text, err := Read(a, s.path)
	if err != nil {
		f.Errs = []api.FieldError{{Message: "can't read the file: " + cmp.Or(errors.Unwrap(err), err).Error()}}
		return f, ""
	}
	f.Docs, f.Errs = policydoc.ParseAll(text)
	switch {
	case len(f.Errs) == 0 || !s.inFolder:
	case policydoc.IsBlank(text):
		return f, "empty, or only comments"
	case isOtherToolsFile(s.path) && !bytes.Contains(text, []byte("limits")):
		return f, "it belongs to another tool"
	}
	return f, ""
}

// isOtherToolsFile reports whether a file has a name that another tool requires. The content alone can't show that
// a file is harmless: it may be a policy with typos, and --prune would delete that policy if the file were skipped.
func isOtherToolsFile(path string) bool {
	return slices.Contains([]string{
		"catalog-info.yaml", "chart.yaml", "kustomization.yaml", "kustomization.yml", "package.json",
		"package-lock.json", "renovate.json",
	}, strings.ToLower(filepath.Base(path)))
}

// Distinct returns the values of -f without repetitions and empty ones.
func Distinct(paths []string) (distinct []string) {
	var f finder
	for _, path := range paths {
		if path != "" && f.isNew(path) {
			distinct = append(distinct, path)
		}
	}
	return distinct
}

// Read reads a file, or standard input for "-". It never reads more than the parser accepts.
func Read(a *cli.App, path string) ([]byte, error) {
	in := a.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	text, err := bounded.ReadAll(in, policydoc.MaxFileBytes)
	if errors.As(err, new(bounded.TooLargeError)) {
		return nil, &fs.PathError{Op: "read", Path: Name(path), Err: fmt.Errorf("%v; split it", err)}
	}
	return text, err
}

// PrintErrors prints the errors in a file as "file:line: path: message".
func PrintErrors(a *cli.App, file string, errs []api.FieldError) {
	file = Name(file)
	for _, e := range errs {
		place := file
		if e.Line > 0 {
			place = fmt.Sprintf("%s:%d", file, e.Line)
		}
		if e.Path != "" {
			place += ": " + e.Path
		}
		fmt.Fprintf(a.Stderr, "%s: %s\n", place, e.Message)
	}
}

// Name returns what messages call a file.
func Name(path string) string {
	if path == "-" {
		return "stdin"
	}
	return path
}
