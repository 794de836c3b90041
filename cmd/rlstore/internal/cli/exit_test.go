package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachKindOfFailureHasItsExitCode(t *testing.T) {
	refused := api.NewProblem(api.UnknownPolicy, "there is no policy %q", "x")
	for _, tt := range []struct {
		name    string
		err     error
		code    int
		message string
	}{
		{"denied", ErrDenied, 10, "denied"},
		{"unavailable", UnavailableError("no leader"), 11, "no leader\nnothing was applied"},
		{"some unknown, some not applied", errors.Join(UnavailableError("no leader"), lostReply{}),
			12, "no leader\nno reply\nthe outcome is unknown, so the request may have been applied"},
		{"unavailable after some changes", StoppedAfter(1, 3, UnavailableError("no leader")),
			1, "no leader\nstopped after applying 1 of 3 changes"},
		{"unknown after some changes", StoppedAfter(1, 3, lostReply{}),
			12, "no reply\nstopped after applying 1 of 3 changes; the outcome of the next one is unknown"},
		{"usage", Usagef("no"), 2, "no; see 'rlstore --help'"},
		{"refused one of several", WithSubject("policy x", refused), 1,
			`policy x: there is no policy "x"; 'rlstore policy list' shows all policies`},
		{"without details", api.NewProblem(api.NotFound, ""), 1, "Not found"},
		{"with field errors",
			&api.Problem{Detail: "2 errors", Errors: []api.FieldError{{Line: 3, Path: "mode", Message: "no"}}},
			1, "2 errors\nline 3: mode: no"},
		{"anything else", errors.New("boom"), 1, "boom"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := exitCode(tt.err); got != tt.code {
				t.Errorf("exit code %d, want %d", got, tt.code)
			}
			var stderr strings.Builder
			(&App{Stderr: &stderr}).printError(&cobra.Command{Use: "rlstore"}, tt.err)
			testutil.Equal(t, "message", strings.ReplaceAll(stderr.String(), "rlstore: ", ""), tt.message+"\n")
		})
	}
}

// lostReply is like the client's error for an unknown outcome.
type lostReply struct{}

func (lostReply) Error() string  { return "the outcome is unknown: no reply" }
func (lostReply) Reason() string { return "no reply" }
func (lostReply) Unwrap() error  { return client.ErrOutcomeUnknown }
