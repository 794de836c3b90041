// Package simulatecmd implements the simulate command, which evaluates policies against access logs.
package simulatecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/simulate"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

type options struct {
	files  policyfiles.Input
	fields accesslog.Fields
}

// New returns the command simulate.
func New(a *cli.App) *cobra.Command {
	o := options{files: policyfiles.Input{Alternatives: true}}
	cmd := &cobra.Command{
		Use:   "simulate -f FILE LOG...",
		Short: "Show what policies would have denied in an access log",
		Long: `Replay access logs using their recorded timestamps, and show how many requests and keys each policy
in the files would have denied. No cluster is required.

Supported formats are the nginx and Apache combined format, HAProxy, Envoy, AWS load balancer and
CloudFront logs, JSON Lines, and CSV with a header. Logs can come from Docker or Kubernetes and can be
compressed. LOG is a file, a directory, or - for standard input. Files and lines can be in any order.
The combined format has the fields address, user and path. For a nested JSON field, use a name such as
request.client_ip.`,
		SuggestFor: []string{"replay"},
		Example: `  rlstore simulate -f api.yaml /var/log/nginx/access.log*
  rlstore simulate -f today.yaml -f stricter.yaml --key user,address access.log
  rlstore simulate -f llm.yaml --key team.id --time ts --cost tokens -o json calls.jsonl.gz`,
		Annotations: cli.Traits(cli.Offline),
		PreRunE:     o.check,
		RunE:        func(_ *cobra.Command, logs []string) error { return run(a, &o, logs) },
	}
	o.files.Register(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&o.fields.Key, "key", nil,
		"`field` with the key; if you list several, the first one present is used (default: key, or the address)")
	f.StringVar(&o.fields.Time, "time", "", "`field` with the time (default: time, timestamp or a similar name)")
	f.StringVar(&o.fields.Cost, "cost", "", "`field` with the cost (default: each request costs 1)")
	f.IntVar(&o.fields.Proxies, "proxies", 0,
		"`number` of proxies that append to X-Forwarded-For (default: the policies' check.proxies, or 1)")
	return cmd
}

func (o *options) check(cmd *cobra.Command, logs []string) error {
	switch {
	case len(o.files.Paths) == 0:
		return cli.Usagef("missing -f FILE with the policies to try")
	case cmd.Flags().Changed("proxies") && o.fields.Proxies < 1:
		return cli.Usagef("--proxies must be at least 1")
	case len(logs) == 0:
		return cli.Usagef("missing LOG; use - to read standard input")
	case slices.Contains(o.files.Paths, "-") && slices.Contains(logs, "-"):
		return cli.Usagef("standard input can't have both the policies and a log")
	}
	seen := map[string]bool{}
	for _, path := range logs {
		if seen[filepath.Clean(path)] {
			return cli.Usagef("%s is named twice, so its requests would count twice", path)
		}
		seen[filepath.Clean(path)] = true
	}
	return nil
}

func run(a *cli.App, o *options, logs []string) error {
	candidates, err := readCandidates(a, &o.files)
	if err != nil {
		return err
	}
	report, err := replay(a, o.fields, logs, candidates)
	if err != nil {
		return err
	}
	return a.Print(report, func(w io.Writer) { printReport(w, report) })
}

func replay(a *cli.App, fields accesslog.Fields, logs []string, c []simulate.Candidate) (*simulate.Report, error) {
	progress := newProgress(a)
	defer progress.clear()
	paths, size, err := findFiles(logs) // a typo shouldn't show only after the other files were read
	if err != nil {
		return nil, err
	}
	progress.size = size
	agree := true
	if fields.Proxies == 0 {
		fields.Proxies, agree = proxiesOf(c)
	}
	log := &accesslog.Log{Fields: fields}
	defer log.Close()
	var unread []error
	for _, path := range paths {
		read := func(r io.Reader) error { return log.Read(policyfiles.Name(path), progress.reading(r, log)) }
		err := withFile(a, path, read)
		if _, ok := errors.AsType[accesslog.NoRequestsError](err); ok {
			unread, log.Notes = append(unread, err), append(log.Notes, fmt.Sprintf("No requests in %v.", err))
		} else if err != nil {
			return nil, err
		}
	}
	if err := log.Flush(); err != nil {
		return nil, err
	}
	if log.Requests == 0 && len(unread) > 0 {
		return nil, unread[0]
	}
	if !agree && log.Hops.Lists > 0 {
		return nil, cli.Usagef("the policies differ in check.proxies, so their callers differ; " +
			"choose one number with --proxies, or simulate them one at a time")
	}
	if log.Requests == 0 && len(log.Skips) > 0 {
		s := slices.MaxFunc(log.Skips, func(a, b accesslog.Skip) int { return cmp.Compare(a.Lines, b.Lines) })
		return nil, fmt.Errorf("no line can be replayed; %s:%d: %s", s.File, s.Line, s.Reason)
	}
	return simulate.Run(log, c, func(done int64) { progress.replaying(done, log.Requests) })
}

// proxiesOf returns the policies' check.proxies, and reports whether those with a check agree on it.
func proxiesOf(candidates []simulate.Candidate) (proxies int, agree bool) {
	for _, c := range candidates {
		if check := c.Policy.Check; check != nil {
			if proxies != 0 && proxies != max(1, check.Proxies) {
				return 1, false
			}
			proxies = max(1, check.Proxies)
		}
	}
	return proxies, true
}

// findFiles replaces each directory with the files in and below it. size is the sum for all files, in bytes.
func findFiles(logs []string) (paths []string, size int64, _ error) {
	for _, root := range logs {
		if root == "-" {
			paths = append(paths, root)
			continue
		}
		info, err := os.Stat(root)
		if err != nil {
			return nil, 0, fileError(root, err)
		}
		if !info.IsDir() {
			paths, size = append(paths, root), size+info.Size()
			continue
		}
		before := len(paths)
		// With the separator, it also follows a root that is a link.
		err = filepath.WalkDir(root+string(filepath.Separator), func(path string, _ os.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := os.Stat(path)
			if errors.Is(err, os.ErrNotExist) { // a link to the log of a container that is gone
				return nil
			}
			if err == nil && info.Mode().IsRegular() { // a link to /dev/stdout would never end
				paths, size = append(paths, path), size+info.Size()
			}
			return err
		})
		if err != nil {
			return nil, 0, err
		}
		if len(paths) == before {
			return nil, 0, fmt.Errorf("the directory %s has no files", root)
		}
	}
	return paths, size, nil
}

// readCandidates returns the policies in the files. It prints their errors.
func readCandidates(a *cli.App, input *policyfiles.Input) (candidates []simulate.Candidate, _ error) {
	files, err := input.Parse(a)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		name := policyfiles.Name(f.Path)
		if len(f.Errs) > 0 {
			return nil, fmt.Errorf("%s has %s", name, describe.Count(len(f.Errs), "error", "errors"))
		}
		for _, d := range f.Docs {
			c := simulate.Candidate{File: name, Doc: d}
			if err := c.Check(); err != nil {
				return nil, fmt.Errorf("%s:%d: policy %s: %w", name, d.Line, d.Policy.Name, err)
			}
			candidates = append(candidates, c)
		}
	}
	return candidates, nil
}

// withFile calls read with a file, or with standard input for "-".
func withFile(a *cli.App, path string, read func(io.Reader) error) error {
	if path == "-" {
		return fileError(path, read(a.Stdin))
	}
	f, err := os.Open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer f.Close()
	return fileError(path, read(f))
}

// fileError puts the name of a file before an error, which may be nil.
func fileError(path string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*os.PathError](err); ok && e.Path == path {
		err = e.Err
	}
	return fmt.Errorf("%s: %w", policyfiles.Name(path), err)
}
