package cli

import (
	"context"
	"errors"
	"fmt"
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
		{"done", nil, 0, ""},
		{"denied", ErrDenied, 10, "denied"},
		{"unavailable", fmt.Errorf("%w: %w", client.ErrUnavailable, context.DeadlineExceeded),
			11, "the cluster is unavailable, so nothing was applied: timed out"},
		{"unknown", fmt.Errorf("%w: %w", client.ErrOutcomeUnknown, context.Canceled),
			12, "the outcome is unknown, so the request may have been applied: context canceled"},
		{"some unknown, some not applied", errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown),
			12, "the cluster is unavailable, so nothing was applied\n" +
				"the outcome is unknown, so the request may have been applied"},
		{"usage", Usagef("no"), 2, "no; see 'rlstore --help'"},
		{"refused", fmt.Errorf("%w: %w", client.ErrUnknownPolicy, refused),
			1, `there is no policy "x"; 'rlstore policy list' shows all policies`},
		{"refused one of several", WithSubject("policy x", refused), 1,
			`policy x: there is no policy "x"; 'rlstore policy list' shows all policies`},
		{"unavailable for one of several", WithSubject("policy x", client.ErrUnavailable),
			11, "policy x: the cluster is unavailable, so nothing was applied"},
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
			if tt.err != nil {
				testutil.Equal(t, "message", new(App).explain(&cobra.Command{Use: "rlstore"}, tt.err), tt.message)
			}
		})
	}
}
