package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const releaseCommit = "ce2619f6d3a7e44fd563618c3b414fc26e51162e"

// findRelease returns the program of the last release. It shares its cache with the compatibility tests.
func (r *run) findRelease(ctx context.Context) (string, error) {
	if r.release != "" {
		return exec.LookPath(r.release)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	program := filepath.Join(cache, "rlstore-releases", releaseCommit, "rlstore")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	return program, buildRelease(ctx, program)
}

func buildRelease(ctx context.Context, program string) error {
	log.Printf("building the last release as %s", program)
	if err := os.MkdirAll(filepath.Dir(program), 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(program), "tmp-") // so that other runs never see half a program
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := extractRelease(ctx, dir); err != nil {
		return err
	}
	if _, err := output(ctx, "go", "build", "-C", dir, "-buildvcs=false", "-o", "built", "./cmd/rlstore"); err != nil {
		return err
	}
	return os.Rename(filepath.Join(dir, "built"), program)
}

func extractRelease(ctx context.Context, dir string) error {
	archive := filepath.Join(dir, "src.tar")
	if _, err := output(ctx, "git", "archive", "--output", archive, releaseCommit); err != nil {
		return fmt.Errorf("the release is not in the git history; run 'git fetch --unshallow', or use -release: %w", err)
	}
	if _, err := output(ctx, "tar", "-xf", archive, "-C", dir); err != nil {
		return err
	}
	return os.Remove(archive)
}

// releaseSource returns a directory with the source of the last release, and with this tree's callers in it.
func releaseSource(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "rlstore-releases", releaseCommit, "with-callers")
	if _, err := os.Stat(dir); err != nil {
		if err := createReleaseSource(ctx, dir); err != nil {
			return "", err
		}
	}
	for _, file := range callerSources {
		if _, err := output(ctx, "install", "-D", "--compare", file, filepath.Join(dir, file)); err != nil {
			return "", err
		}
	}
	return dir, nil
}

func createReleaseSource(ctx context.Context, dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), "tmp-") // so that other runs never see half the source
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	if err := extractRelease(ctx, partial); err != nil {
		return err
	}
	return os.Rename(partial, dir)
}

// measureBesideRelease runs each of rlstore's parts with this tree's program and then with the release's, or the other
// way round. That program is the nodes, the edge, Envoy's service, and the Go client of rlstore bench.
func (r *run) measureBesideRelease(ctx context.Context, out io.Writer) error {
	parts, err := r.parts()
	if err != nil {
		return err
	}
	parts = slices.DeleteFunc(parts, func(p part) bool { return p.ours == nil })
	if len(parts) == 0 {
		return fmt.Errorf("-only %q matches none of rlstore's loads", r.only)
	}
	program, err := r.findRelease(ctx)
	if err != nil {
		return err
	}
	type side struct {
		name, program string
		figures       figures
	}
	tree, release := side{"this tree", r.rlstore, figures{}}, side{"the release", program, figures{}}
	steal := startSteal()
	for round := range r.rounds {
		for _, p := range parts {
			for _, s := range alternate(round, []side{tree, release}) {
				r.rlstore, r.figures = s.program, s.figures
				if err := r.runPart(ctx, round, p.name+", "+s.name, p.ours); err != nil {
					return err
				}
			}
		}
	}
	r.rlstore, r.steal = tree.program, steal()
	if err := printBesideRelease(out, tree.figures, release.figures); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "\n%s\n%d keys, %s per measurement\n", r.machine(ctx), r.keys, r.duration)
	return err
}

// printBesideRelease writes a table with the speed of each load. Its ratio is the median of the rounds' ratios, because
// the two figures of a round are measured close together. Above 1, this tree is faster.
func printBesideRelease(out io.Writer, tree, release figures) error {
	w := newTable(out)
	w.header("load", "this tree", "the last release", "speed ÷ the release's", "range of the rounds")
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		unit, isLatency := speedUnit(name)
		if unit == "" {
			continue
		}
		var ratios []float64
		for round, ours := range tree[name] {
			ratio := ours / release[name][round]
			if isLatency {
				ratio = 1 / ratio
			}
			ratios = append(ratios, ratio)
		}
		w.line(name+unit, amount(tree.median(name)), amount(release.median(name)),
			fmt.Sprintf("%.2f", median(ratios)), fmt.Sprintf("%.2f to %.2f", slices.Min(ratios), slices.Max(ratios)))
	}
	return w.Flush()
}

// speedUnit returns the unit of a figure, or "" if it doesn't show how fast rlstore is.
func speedUnit(name string) (unit string, isLatency bool) {
	switch {
	case name == "gateway p50", name == "rlstore half p50": // these loads have a fixed rate
		return " in ms", true
	case name == "rlstore half", strings.Contains(name, " p50"), strings.Contains(name, " p99"):
		return "", false
	}
	return ", takes/s", false
}
