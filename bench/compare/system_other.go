//go:build !linux

package main

import (
	"time"
)

// The measurements need Linux. Elsewhere, only the tests run.

func newExactTimer() (sleep func(time.Duration), stop func()) { return time.Sleep, func() {} }
