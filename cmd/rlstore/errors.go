package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

// nothingApplied is left out of errors from commands that only read.
const nothingApplied = ", so nothing was applied"

// messageError replaces the message of the error that it wraps.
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

// printError tells the user why a command has failed.
func (a *app) printError(cmd *cobra.Command, err error) {
	text := a.diagnose(err)
	if role := annotation(cmd, keyRole); role != "" {
		// Most commands start with a read, so the server names a weaker role than the command needs.
		text = neededRole.ReplaceAllString(text, "${1}"+role)
	}
	if annotation(cmd, keyReadOnly) != "" {
		text = strings.Replace(text, nothingApplied, "", 1)
	}
	var usage *usageError
	if errors.As(err, &usage) && !strings.HasSuffix(text, "?") { // a suggestion is enough help
		text += fmt.Sprintf("; see '%s --help'", cmd.CommandPath())
	}
	for line := range strings.Lines(text) {
		fmt.Fprintf(a.stderr, "rlstore: %s\n", strings.TrimSuffix(line, "\n"))
	}
}

// neededRole matches the start of the server's message for a token that may not read.
var neededRole = regexp.MustCompile(`^(this needs (?:a token with )?the )(?:take or read|read)`)

// errorText returns the message to show for an error. If the server rejected the request, that is the
// server's explanation.
func errorText(err error) string {
	var message *messageError
	if errors.As(err, &message) {
		return message.text
	}
	text := strings.TrimPrefix(err.Error(), "rlstore: ") // printError adds it again
	if code := exitCode(err); code == exitUnavailable || code == exitUnknown {
		return strings.NewReplacer("\n", "; ", context.DeadlineExceeded.Error(), "timed out").Replace(text)
	}
	var p *api.Problem
	if !errors.As(err, &p) {
		return text
	}
	text = cmp.Or(p.Detail, p.Title)
	switch p.Code {
	case api.Unauthorized:
		text, _, _ = strings.Cut(text, "; send it as") // advice for HTTP clients
		text += "; set RLSTORE_TOKEN or use --token-file"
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

// diagnose is like errorText, but first checks whether the cluster has lost its majority. If so, it reports
// that instead of the errors of individual nodes.
func (a *app) diagnose(err error) string {
	text := errorText(err)
	outcome := map[int]error{exitUnavailable: client.ErrUnavailable, exitUnknown: client.ErrOutcomeUnknown}[exitCode(err)]
	opts, err := a.clientOptions()
	if outcome == nil || err != nil || len(a.nodes) == 0 {
		return text
	}
	_, c, err := probeEndpoints(context.Background(), 4*probeTimeout, a.nodes, opts)
	if err != nil || isRedacted(&c) {
		return text
	}
	markStopped(&c)
	if !describe.LostMajority(&c) {
		return text
	}
	before, _, found := strings.Cut(text, outcome.Error()) // keep what prefixError has added
	if !found {
		before = ""
	}
	return before + outcome.Error() + "\n" + describe.Problems(&c)[0]
}
