package backup

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/snapshot"
)

func TestAStepIsRepeatedUntilItIsAppliedOrRefused(t *testing.T) {
	unknown, noLeader := api.NewProblem(api.OutcomeUnknown, "no reply"), api.NewProblem(api.NoLeader, "no leader")
	refused := api.NewProblem(api.Conflict, "refused")
	for _, tt := range []struct{ first, then, want error }{
		{unknown, nil, nil},
		{noLeader, nil, nil},
		{refused, nil, refused},
		{noLeader, refused, refused},
		{unknown, refused, unknown}, // the first attempt may have been applied
	} {
		next := tt.first
		if got := retry(t.Context(), func() (err error) { err, next = next, tt.then; return err }); got != tt.want {
			t.Errorf("after %v and %v: got %v, want %v", tt.first, tt.then, got, tt.want)
		}
	}
}

func TestAChunkWithAnUnknownOutcomeHasChangedNothing(t *testing.T) {
	err := notRestored(api.NewProblem(api.OutcomeUnknown, "no reply"))
	testutil.Equal(t, "the outcome", api.AsProblem(err).Outcome, api.NotApplied)
}

func TestAnUploadNeverFillsTheDisk(t *testing.T) {
	checks := 0
	s := &Service{TempDir: t.TempDir(), DiskLow: func() bool { checks++; return checks > 2 }}
	var file bytes.Buffer
	w := snapshot.NewBackupWriter(&file, 0)
	testutil.Must(t, cmp.Or(w.Add(0, bytes.NewReader(make([]byte, 4<<20))), w.Close()))
	if _, err := s.storeUpload(&file); api.AsProblem(err).Code != api.DiskFull {
		t.Errorf("got %v, want disk-full", err)
	}
	if left, err := os.ReadDir(s.TempDir); err != nil || len(left) > 0 {
		t.Errorf("got the files %v and error %v, want neither", left, err)
	}
}

func TestAWrongUploadIsRefusedAtItsStart(t *testing.T) {
	s := &Service{TempDir: t.TempDir(), DiskLow: func() bool { return false }}
	const size = 16 << 20
	upload := &io.LimitedReader{R: rand.Reader, N: size}
	_, err := s.storeUpload(upload)
	testutil.Contains(t, "the error", fmt.Sprint(err), "this is not an rlstore snapshot")
	testutil.Between(t, "bytes read", size-upload.N, 1, 1<<20)
}

func TestABrokenUploadIsAnInvalidRequest(t *testing.T) {
	s := &Service{TempDir: t.TempDir(), DiskLow: func() bool { return false }}
	if _, err := s.storeUpload(iotest.ErrReader(io.ErrUnexpectedEOF)); api.AsProblem(err).Code != api.InvalidRequest {
		t.Errorf("got %v, want invalid-request", err)
	}
}

func TestARestoreWaitsForShardsThatAreLoading(t *testing.T) {
	const never = 24 * time.Hour
	for _, tt := range []struct{ loadTakes, leadersLast, wantWait time.Duration }{
		{5 * time.Minute, never, 5 * time.Minute},
		{never, 2 * time.Minute, 3 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			isLoaded := func() bool { return time.Since(began) >= tt.loadTakes }
			hasLeaders := func() bool { return time.Since(began) <= tt.leadersLast }
			testutil.Equal(t, "loaded", awaitLoad(t.Context(), isLoaded, hasLeaders), tt.loadTakes != never)
			testutil.Equal(t, "the wait", time.Since(began), tt.wantWait)
		})
	}
}
