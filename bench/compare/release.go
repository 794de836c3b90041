package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const (
	releaseCommit    = "5f98a5277e9a79c5fac5b795c41d48996f5476b0"
	goClientsPackage = "bench/compare/goclients"
)

// findRelease returns the program of the last release.
func (r *run) findRelease(ctx context.Context) (string, error) {
	if r.release != "" {
		return exec.LookPath(r.release)
	}
	return buildInRelease(ctx, "cmd/rlstore")
}

// buildInRelease builds a program from the source of the last release.
func buildInRelease(ctx context.Context, pkg string) (program string, _ error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "rlstore-releases", releaseCommit+"-source")
	const extract = `mkdir -p "$0" && git archive "$1" | tar -xC "$0"`
	if _, err := output(ctx, "sh", "-c", extract, dir, releaseCommit); err != nil {
		return "", fmt.Errorf("the release is not in the git history; run 'git fetch --unshallow': %w", err)
	}
	return build(ctx, dir, pkg)
}

func build(ctx context.Context, dir, pkg string) (program string, _ error) {
	program = filepath.Join("bin", filepath.Base(pkg))
	_, err := output(ctx, "go", "build", "-C", dir, "-buildvcs=false", "-o", program, "./"+pkg)
	return filepath.Join(dir, program), err
}
