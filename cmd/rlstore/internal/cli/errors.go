package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/connerr"
)

// errorPrefix starts each line of an error message. The client's errors already have it.
const errorPrefix = "rlstore: "

// WithSubject says which of several things an error is about, such as "policy api".
func WithSubject(subject string, err error) error { return &subjectError{subject, err} }

type subjectError struct {
	subject string
	err     error
}

func (e *subjectError) Error() string { return e.subject + ": " + ErrorText(e.err) }
func (e *subjectError) Unwrap() error { return e.err }

// StoppedAfter marks err as the failure of a command that has already applied some of its changes. It returns err
// itself if there were none.
func StoppedAfter(applied, total int, err error) error {
	if applied == 0 {
		return err
	}
	return &partialError{applied, total, err}
}

type partialError struct {
	applied, total int
	err            error
}

func (e *partialError) Error() string { return e.err.Error() }
func (e *partialError) Unwrap() error { return e.err }

// printError tells the user why a command has failed.
func (a *App) printError(cmd *cobra.Command, err error) {
	for line := range strings.SplitSeq(a.explain(cmd, err), "\n") {
		if has(cmd, ReadOnly) {
			line = strings.Replace(line, connerr.NothingApplied, "", 1)
		}
		fmt.Fprintln(a.Stderr, errorPrefix+strings.TrimPrefix(line, errorPrefix))
	}
}

// explain is like ErrorText, but adds advice based on the command, its flags and the state of the cluster.
func (a *App) explain(cmd *cobra.Command, err error) string {
	if e, ok := errors.AsType[*partialError](err); ok {
		return fmt.Sprintf("%s\nstopped after applying %d of %d changes",
			strings.ReplaceAll(a.explain(cmd, e.err), connerr.NothingApplied, ""), e.applied, e.total)
	}
	if e, ok := errors.AsType[*subjectError](err); ok {
		return e.subject + ": " + a.explain(cmd, e.err)
	}
	text := ErrorText(err)
	switch code := exitCode(err); {
	case code == ExitUsage && !strings.HasSuffix(text, "?"): // a suggestion is enough help
		return fmt.Sprintf("%s; see '%s --help'", text, strings.TrimSuffix(cmd.CommandPath(), " help"))
	case outcomes[code] != nil:
		if why := a.lostMajority(); why != "" && has(cmd, ReadOnly) { // more useful than the errors of individual nodes
			return why
		} else if why != "" {
			return outcomes[code].Error() + "\n" + why
		}
	case errors.Is(err, &api.Problem{Code: api.Unauthorized}):
		if a.HasToken() {
			return text + "; check " + cmp.Or(a.tokenFile, "RLSTORE_TOKEN")
		}
		// The server's explanation is meant for HTTP clients. It also names the role needed to find the nodes,
		// not the role that this command needs.
		text = "this needs an access token"
		if role := cmd.Annotations[keyRole]; role != "" {
			text = fmt.Sprintf("this needs a token with the %s role", role)
		}
		return text + "; set RLSTORE_TOKEN or use --token-file"
	}
	return text
}

// outcomes maps exit codes to the errors for requests that the cluster did not decide.
var outcomes = map[int]error{ExitUnavailable: client.ErrUnavailable, ExitUnknown: client.ErrOutcomeUnknown}

// ErrorText returns the message to show for an error. If the server rejected the request, that is the
// server's explanation.
func ErrorText(err error) string {
	p, rejected := errors.AsType[*api.Problem](err)
	if !rejected || outcomes[exitCode(err)] != nil {
		text := strings.TrimPrefix(err.Error(), errorPrefix)
		return strings.ReplaceAll(text, context.DeadlineExceeded.Error(), "timed out")
	}
	text := cmp.Or(p.Detail, p.Title)
	switch p.Code {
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
