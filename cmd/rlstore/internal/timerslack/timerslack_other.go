//go:build !linux

package timerslack

// RestartWithMoreSlack does nothing: only Linux has a timer slack.
func RestartWithMoreSlack() {}
