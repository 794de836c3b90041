package httpapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// fakeBackups writes the text, then fails if err is set.
type fakeBackups struct {
	text string
	err  error
}

func (s fakeBackups) Save(_ context.Context, w io.Writer, _ bool) error {
	if _, err := io.Copy(w, strings.NewReader(s.text)); err != nil { // doesn't write an empty text
		return err
	}
	return s.err
}

func (fakeBackups) Restore(
	_ context.Context, r io.Reader, _ *catalogfsm.Credential, _ catalogfsm.FinishRestore,
) (api.Snapshot, error) {
	_, err := io.Copy(io.Discard, r)
	return api.Snapshot{RevokedTokens: []string{"old"}}, err
}

func (fakeBackups) List(context.Context) (api.BackupList, error) { return api.BackupList{}, nil }

func (fakeBackups) SaveNow(context.Context) (string, error) { return "", nil }

func (s fakeBackups) Read(_ context.Context, _ string, use func(io.Reader) error) error {
	return use(strings.NewReader(s.text))
}

func TestTruncatedBackupIsAnError(t *testing.T) {
	lost := api.NewProblem(api.NoLeader, "shard 2 has no leader")
	early := newTestNode(t, func(c *Config) { c.Backups = fakeBackups{err: lost} })
	wantProblem(t, early.get("/v1/snapshot"), api.NoLeader, "shard 2")

	late := newTestNode(t, func(c *Config) { c.Backups = fakeBackups{strings.Repeat("x", 1<<20), lost} })
	resp, err := http.Get("http://" + late.addr + "/v1/snapshot")
	testutil.Must(t, err)
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err == nil {
		t.Errorf("reading %d bytes succeeded, want an error", n)
	}
}
