//go:build !linux

package membucket

import "time"

// bootTime does not include suspended time: Go's standard library has no clock for it on
// this system.
func bootTime() int64 { return int64(time.Since(processStart)) }
