//go:build !unix

package fairshare

import "math"

// maxOpenFiles imposes no limit here. Nodes run only on Unix, but package rltest needs this package on every OS.
func maxOpenFiles() int { return math.MaxInt32 }
