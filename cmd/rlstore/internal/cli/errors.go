package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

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
func StoppedAfter(applied, total int, err error) error { return StoppedAtBatch(applied, 1, total, err) }

// StoppedAtBatch is like [StoppedAfter], if the request that failed had a batch of changes.
func StoppedAtBatch(applied, batch, total int, err error) error {
	if applied == 0 {
		return err
	}
	return &partialError{applied, batch, total, err}
}

type partialError struct {
	applied, batch, total int
	err                   error
}

func (e *partialError) Error() string { return ErrorText(e.err) }
func (e *partialError) Unwrap() error { return e.err }

// printError tells the user why a command failed, and then what it changed.
func (a *App) printError(cmd *cobra.Command, err error) {
	text := a.explain(cmd, err)
	if outcome := outcomeText(err); outcome != "" && !onlyReads(cmd) {
		text += "\n" + outcome
	}
	for line := range strings.SplitSeq(text, "\n") {
		fmt.Fprintln(a.Stderr, "rlstore:", line)
	}
}

// outcomeText says what a failed command changed. It returns "" if the error itself makes that clear.
func outcomeText(err error) string {
	partial, isPartial := errors.AsType[*partialError](err)
	switch code := exitCode(err); {
	case isPartial && code == ExitUnknown && partial.batch > 1:
		return fmt.Sprintf("stopped after applying %d of %d changes; the next %d were either all applied or not at all",
			partial.applied, partial.total, partial.batch)
	case isPartial && code == ExitUnknown:
		return fmt.Sprintf("stopped after applying %d of %d changes; the outcome of the next one is unknown",
			partial.applied, partial.total)
	case isPartial:
		return fmt.Sprintf("stopped after applying %d of %d changes", partial.applied, partial.total)
	case code == ExitUnknown:
		return "the outcome is unknown, so the request may have been applied"
	case code == ExitUnavailable, errors.Is(err, &api.Problem{Code: api.NeedsForce}):
		return "nothing was applied"
	}
	return ""
}

// explain is like ErrorText, but adds advice based on the command, its flags and the state of the cluster.
func (a *App) explain(cmd *cobra.Command, err error) string {
	if e, ok := errors.AsType[*subjectError](err); ok {
		return e.subject + ": " + a.explain(cmd, e.err)
	}
	text := ErrorText(err)
	switch code := exitCode(err); {
	case code == ExitUsage && !strings.HasSuffix(text, "?"): // a suggestion is enough help
		return fmt.Sprintf("%s; see '%s --help'", text, strings.TrimSuffix(cmd.CommandPath(), " help"))
	case code == ExitUnavailable || code == ExitUnknown:
		return cmp.Or(a.lostMajority(), text) // more useful than the errors of individual nodes
	case errors.Is(err, &api.Problem{Code: api.Unauthorized}):
		if a.tokenFile != "" {
			return fmt.Sprintf("%s; check the token file %q", text, a.tokenFile)
		}
		if a.HasToken() {
			return text + "; check RLSTORE_TOKEN"
		}
		// The server's explanation is meant for HTTP clients. It also names the role needed to find the nodes,
		// not the role that this command needs.
		text = "this needs an access token"
		if role := neededRole(cmd); role != "" {
			text = fmt.Sprintf("this needs an access token with the %s role", role)
		}
		return text + "; set RLSTORE_TOKEN or use --token-file"
	case errors.Is(err, &api.Problem{Code: api.Forbidden}):
		return withRole(text, neededRole(cmd))
	}
	return text
}

var missingRole = regexp.MustCompile(`^this needs the ([a-z ]+) role, `)

// withRole puts a command's role into the server's complaint about a role. The server only knows the request that
// failed, which may be a first step that needs less, such as finding the nodes.
func withRole(text string, role api.Role) string {
	m := missingRole.FindStringSubmatch(text)
	if m == nil || !access.HasRole(&api.Token{Role: role}, api.Role(m[1])) {
		return text
	}
	return fmt.Sprintf("this needs the %s role, %s", role, text[len(m[0]):])
}

// ErrorText says what went wrong, but not whether a request was applied. It has a line for each joined error.
func ErrorText(err error) string {
	switch e := err.(type) {
	case connerr.Reasoner:
		return e.Reason() + problemHints(err)
	case *api.Problem:
		return cmp.Or(e.Detail, e.Title) + problemHints(err)
	case interface{ Unwrap() []error }:
		var lines []string
		for _, joined := range e.Unwrap() {
			lines = append(lines, ErrorText(joined))
		}
		return strings.Join(lines, "\n")
	}
	return err.Error()
}

// problemHints returns the text that follows the server's explanation, if err has one.
func problemHints(err error) (text string) {
	p, ok := errors.AsType[*api.Problem](err)
	if !ok {
		return ""
	}
	switch p.Code {
	case api.UnknownPolicy:
		text = "; 'rlstore policy list' shows all policies"
	case api.PermitRequired:
		text = "; get one with POST /v1/permits, or with Acquire in Go"
	}
	for _, e := range p.Errors {
		text += fmt.Sprintf("\nline %d: %s: %s", e.Line, e.Path, e.Message)
	}
	return text
}
