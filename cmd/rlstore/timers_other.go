//go:build !linux

package main

// useCoarseTimers does nothing: only Linux has a timer slack.
func useCoarseTimers() {}
