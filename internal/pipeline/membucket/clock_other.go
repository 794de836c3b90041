//go:build !linux

package membucket

import "time"

// bootTime does not include suspended time: Go's standard library has no clock for it on
// this system.
func bootTime() time.Duration { return time.Since(processStart) }
