//go:build !linux

package main

import (
	"os"
	"time"
)

// The measurements need Linux. Elsewhere, only the tests run.

func syncData(f *os.File) error { return f.Sync() }

func newExactTimer() (sleep func(time.Duration), stop func()) { return time.Sleep, func() {} }
