package process

import (
	"os"
	"strings"
)

// Log is the path of a file with the output of processes. A missing file counts as empty.
type Log string

// Size returns the current size of the log.
func (l Log) Size() int { return len(l.Since(0)) }

// Since returns what was logged since the log had this size.
func (l Log) Since(size int) string {
	b, _ := os.ReadFile(string(l))
	return string(b[min(size, len(b)):])
}

// Tail is like Since, but returns only the last n lines.
func (l Log) Tail(size, n int) string {
	lines := strings.Split(strings.TrimRight(l.Since(size), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
