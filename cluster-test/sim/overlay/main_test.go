//go:build check

package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Only make sim uses the overlay. Without this test, a Go upgrade could break it unnoticed.
func TestTheChangesFitTheInstalledGo(t *testing.T) {
	dir := t.TempDir()
	if err := write(dir); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-overlay", filepath.Join(dir, "overlay.json"), "runtime")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the changed runtime doesn't compile: %v\n%s", err, out)
	}
}
