package main

import (
	"strings"
	"testing"
)

func TestServeExamplesHaveValidSettings(t *testing.T) {
	for line := range strings.Lines(strings.ReplaceAll(newServe(nil).Example, "\\\n", "")) {
		if _, flags, ok := strings.Cut(line, "rlstore serve "); ok {
			checkSettings(t, flags, nil)
		}
	}
}
