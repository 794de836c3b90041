package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// Scripts rely on these exit codes.
const (
	exitOK          = 0  // done, or allowed
	exitFailed      = 1  // any other failure; also: policy diff found changes, status found problems
	exitUsage       = 2  // wrong usage or configuration
	exitDenied      = 10 // the take was denied
	exitUnavailable = 11 // nothing was applied
	exitUnknown     = 12 // it may have been applied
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

// messageError is an error with a text of our own.
type messageError struct {
	text string
	err  error
}

func (e *messageError) Error() string { return e.text }
func (e *messageError) Unwrap() error { return e.err }

// prefixError says which of several things an error is about.
func prefixError(what string, err error) error {
	return &messageError{what + ": " + errorText(err), err}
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
	case errors.Is(err, client.ErrOutcomeUnknown): // first, because it is the worse one
		return exitUnknown
	case errors.Is(err, client.ErrUnavailable):
		return exitUnavailable
	}
	return exitFailed
}

// printError tells the user why a command has failed.
func (a *app) printError(cmd *cobra.Command, err error) {
	text := a.diagnose(err)
	if role := annotation(cmd, keyRole); role != "" { // most commands read first, so the server names the role for that
		text = neededRole.ReplaceAllString(text, "${1}"+role)
	}
	if annotation(cmd, keyReadOnly) != "" {
		text = strings.Replace(text, ", so nothing was applied", "", 1)
	}
	text = strings.Replace(text, "rlstore may or", "the cluster may or", 1) // each line begins with our name
	var usage *usageError
	if errors.As(err, &usage) && !strings.HasSuffix(text, "?") { // a suggestion is enough help
		text += fmt.Sprintf("; see '%s --help'", cmd.CommandPath())
	}
	for line := range strings.Lines(text) {
		fmt.Fprintf(a.err, "rlstore: %s\n", strings.TrimSuffix(line, "\n"))
	}
}

var neededRole = regexp.MustCompile(`^(this needs (?:a token with )?the role )(?:take or read|read)`)

// errorText returns the text of an error for people: the server's own if the server refused a
// request, or else the client's.
func errorText(err error) string {
	var w *messageError
	if errors.As(err, &w) {
		return w.text
	}
	if code := exitCode(err); code == exitUnavailable || code == exitUnknown {
		// The client may join several errors. Print them on one line.
		text := strings.NewReplacer("\n", "; ", context.DeadlineExceeded.Error(), "timed out").Replace(err.Error())
		return strings.TrimPrefix(text, "rlstore is ")
	}
	var p *api.Problem
	if !errors.As(err, &p) {
		return err.Error()
	}
	text := p.Detail
	if text == "" {
		text = p.Title
	}
	switch p.Code {
	case api.Unauthorized:
		text += "; commands read a token from RLSTORE_TOKEN or --token-file"
	case api.UnknownPolicy:
		text += "; 'rlstore policy list' shows all policies"
	case api.PermitRequired:
		text += "; get one with POST /v1/permits, or with Acquire in Go"
	}
	for _, e := range p.Errors {
		text += fmt.Sprintf("\nline %d: %s: %s", e.Line, e.Path, e.Message)
	}
	return text
}
