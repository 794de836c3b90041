package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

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

// diagnose returns the text of an error. If a command failed because the cluster has lost its
// majority, the text says that instead of what happened at single nodes.
func (a *app) diagnose(err error) string {
	text := errorText(err)
	kind := client.ErrUnavailable
	switch exitCode(err) {
	case exitUnavailable:
	case exitUnknown:
		kind = client.ErrOutcomeUnknown
	default:
		return text
	}
	opts, err := a.options()
	if err != nil || len(a.nodes) == 0 {
		return text
	}
	_, c, err := probeEndpoints(context.Background(), 4*firstTry, a.nodes, opts)
	if err != nil || hidesState(&c) {
		return text
	}
	if markStopped(&c); !describe.LostMajority(&c) {
		return text
	}
	outcome := strings.TrimPrefix(kind.Error(), "rlstore is ")
	before, _, found := strings.Cut(text, outcome) // such as the name of a policy
	if !found {
		before = ""
	}
	return before + outcome + "; " + describe.Problems(&c)[0]
}

// unreachable explains that no node responds.
func (a *app) unreachable(err error) error {
	why := "timed out"
	var dns *net.DNSError
	var errno syscall.Errno
	var outside *outsiderError
	var answer *api.Problem
	switch {
	case errors.As(err, &outside):
		why = outside.Error()
	case isSpecific(err), errors.As(err, &answer):
		return err
	case errors.As(err, &dns):
		why = fmt.Sprintf("looking up %s: %s", dns.Name, dns.Err)
	case errors.As(err, &errno):
		why = errno.Error()
	}
	return &messageError{fmt.Sprintf("no node responds at %s (%s), so nothing was applied. "+
		"Start the cluster, or name its nodes with --endpoints", strings.Join(a.endpoints, ", "), why), err}
}
