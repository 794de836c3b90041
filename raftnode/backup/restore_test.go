package backup

import (
	"io"
	"testing"
	"testing/iotest"

	"github.com/rlstore/rlstore/api"
)

func TestARetriedStepRemembersAnUnknownOutcome(t *testing.T) {
	unknown := api.NewProblem(api.OutcomeUnknown, "no reply")
	temporary := api.NewProblem(api.NoLeader, "no leader")
	permanent := api.NewProblem(api.Conflict, "refused")
	for _, tt := range []struct{ first, second, want error }{
		{temporary, nil, nil},
		{temporary, permanent, permanent},
		{permanent, nil, permanent},
		{unknown, nil, nil},
		{unknown, permanent, unknown},
	} {
		next := tt.first
		got := retryStep(t.Context(), func() (err error) { err, next = next, tt.second; return err })
		if got != tt.want {
			t.Errorf("%v, then %v: got %v, want %v", tt.first, tt.second, got, tt.want)
		}
	}
}

func TestABrokenUploadIsAnInvalidRequest(t *testing.T) {
	s := &Service{TempDir: t.TempDir(), DiskLow: func() bool { return false }}
	if _, err := s.spoolToFile(iotest.ErrReader(io.ErrUnexpectedEOF)); api.AsProblem(err).Code != api.InvalidRequest {
		t.Errorf("got %v, want invalid-request", err)
	}
}
