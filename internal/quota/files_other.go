//go:build !unix

package quota

import "math"

// maxOpenFiles returns no limit. Nodes run only on Unix, but package rltest needs this package everywhere.
func maxOpenFiles() int { return math.MaxInt32 }
