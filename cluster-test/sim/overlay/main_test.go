//go:build check

package main

import "testing"

// Only make sim uses the overlay. Without this test, a Go upgrade could break it unnoticed.
func TestTheChangesFitTheInstalledGo(t *testing.T) {
	if err := write(t.TempDir()); err != nil {
		t.Fatal(err)
	}
}
