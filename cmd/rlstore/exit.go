package main

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/client"
)

// Scripts rely on these exit codes.
const (
	exitOK          = 0  // done, or allowed
	exitFailed      = 1  // any other failure; also: policy diff found changes, status found problems
	exitUsage       = 2  // wrong usage or configuration
	exitDenied      = 10 // the take was denied
	exitUnavailable = 11 // nothing was applied
	exitUnknown     = 12 // the request may have been applied
)

// These errors end a command that has already printed its result. They only set the exit code.
var (
	errDenied   = errors.New("denied")
	errReported = errors.New("see the output")
)

// usageError is a mistake in the command line or in the configuration.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...)}
}

func exitCode(err error) int {
	var usage *usageError
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errDenied):
		return exitDenied
	case errors.As(err, &usage):
		return exitUsage
	case errors.Is(err, client.ErrOutcomeUnknown): // takes precedence if err wraps both
		return exitUnknown
	case errors.Is(err, client.ErrUnavailable):
		return exitUnavailable
	}
	return exitFailed
}
