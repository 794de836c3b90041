package cli

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Scripts rely on these exit codes.
const (
	ExitOK          = 0  // done, or allowed
	ExitFailed      = 1  // any other failure; also: policy diff found changes, status found problems
	ExitUsage       = 2  // wrong usage or configuration
	ExitDenied      = 10 // the take was denied
	ExitUnavailable = 11 // nothing was applied
	ExitUnknown     = 12 // the request may have been applied
	ExitDuplicate   = 78 // another process runs as this node; the systemd unit doesn't restart after it
)

// These errors end a command that has already printed its result. They only set the exit code.
var (
	ErrDenied   = errors.New("denied")
	ErrReported = errors.New("see the output")
)

type usageError struct{ err error }

func (e *usageError) Error() string { return ErrorText(e.err) }
func (e *usageError) Unwrap() error { return e.err }

// InvalidUsage marks err as a mistake in the command line or in the configuration. It returns nil for nil.
func InvalidUsage(err error) error {
	if err == nil {
		return nil
	}
	return &usageError{err}
}

// Usagef is like InvalidUsage, for a formatted message.
func Usagef(format string, args ...any) error { return InvalidUsage(fmt.Errorf(format, args...)) }

// UnavailableError is an error with the exit code [ExitUnavailable]. Its text is the reason.
type UnavailableError string

func (e UnavailableError) Error() string { return string(e) }
func (e UnavailableError) Unwrap() error { return client.ErrUnavailable }

func exitCode(err error) int {
	switch {
	case err == nil:
		return ExitOK
	case errors.Is(err, ErrDenied):
		return ExitDenied
	case errors.Is(err, member.ErrDuplicate):
		return ExitDuplicate
	case errors.As(err, new(*usageError)):
		return ExitUsage
	case errors.Is(err, client.ErrOutcomeUnknown): // takes precedence if err wraps both
		return ExitUnknown
	case errors.Is(err, client.ErrUnavailable) && !errors.As(err, new(*partialError)):
		return ExitUnavailable
	}
	return ExitFailed
}
