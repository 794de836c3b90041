package policycmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// policyFiles is the -f flag for commands that read policies.
type policyFiles struct{ paths []string }

func (p *policyFiles) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&p.paths, "file", "f", nil,
		"`file` or directory with policies, or - for standard input; can be repeated")
}

// parseArgs adds the arguments to p.paths, and replaces each directory with its YAML and JSON files.
func (p *policyFiles) parseArgs(_ *cobra.Command, args []string) error {
	var files []string
	for _, path := range slices.Concat(p.paths, args) {
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			files = append(files, path)
			continue
		}
		entries, err := os.ReadDir(path)
		if err != nil {
			return cli.InvalidUsage(err)
		}
		before := len(files)
		for _, e := range entries {
			isDocument := slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(e.Name()))
			if !e.IsDir() && e.Name()[0] != '.' && isDocument {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
		if len(files) == before {
			return cli.Usagef("%s has no .yaml, .yml or .json files", path)
		}
	}
	if len(files) == 0 {
		return cli.Usagef("missing -f FILE; use - to read standard input")
	}
	p.paths = files
	return nil
}

// parseFile returns the policies in a file, and prints and returns its errors. To detect duplicates, it
// records the file of each policy in fileOf.
func parseFile(a *cli.App, path string, fileOf map[string]string) (docs []policydoc.Doc, errs []api.FieldError) {
	if text, err := readFile(a, path); err != nil {
		errs = []api.FieldError{{Message: "can't read the file: " + cmp.Or(errors.Unwrap(err), err).Error()}}
	} else {
		docs, errs = policydoc.ParseAll(text)
	}
	for _, d := range docs {
		if other, ok := fileOf[d.Policy.Name]; ok && other != path {
			message := fmt.Sprintf("policy %s is also in %s", d.Policy.Name, other)
			errs = append(errs, api.FieldError{Line: d.Line, Message: message})
		}
		fileOf[d.Policy.Name] = path
	}
	printFieldErrors(a, path, errs)
	return docs, errs
}

// parseFiles returns the policies of all files. If ok is false, it has printed errors.
func parseFiles(a *cli.App, paths []string) (all []policydoc.Doc, ok bool) {
	fileOf, ok := map[string]string{}, true
	for _, path := range paths {
		docs, errs := parseFile(a, path, fileOf)
		all = append(all, docs...)
		ok = ok && len(errs) == 0
	}
	return all, ok
}

// readFile reads a file, or standard input for "-".
func readFile(a *cli.App, path string) ([]byte, error) {
	if path == "-" {
		return io.ReadAll(a.Stdin)
	}
	return os.ReadFile(path)
}

// printFieldErrors prints the errors in a file as "file:line: path: message".
func printFieldErrors(a *cli.App, file string, errs []api.FieldError) {
	if file == "-" {
		file = "stdin"
	}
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
