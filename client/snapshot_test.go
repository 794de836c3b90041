package client_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// snapshotClient returns a client of two nodes. Its nth request gets bodies[n], or no response if that is nil.
func snapshotClient(t *testing.T, bodies ...io.Reader) *client.Client {
	return newClient(t, []string{"n1", "n2"}, withTransport(roundTripper(func(*http.Request) (*http.Response, error) {
		body := bodies[0]
		bodies = bodies[1:]
		if body == nil {
			return nil, io.ErrUnexpectedEOF
		}
		return &http.Response{
			StatusCode: http.StatusOK,
			Header:     http.Header{"Content-Type": {api.MediaSnapshot}},
			Body:       io.NopCloser(body),
		}, nil
	})))
}

func TestSaveSnapshotFailsOverBeforeTheFirstByte(t *testing.T) {
	var saved strings.Builder
	err := snapshotClient(t, nil, strings.NewReader("whole")).SaveSnapshot(t.Context(), &saved)
	if err != nil || saved.String() != "whole" {
		t.Errorf("got %q, %v; want the second node's snapshot", &saved, err)
	}
}

func TestSaveSnapshotReportsATruncatedDownload(t *testing.T) {
	truncated := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrUnexpectedEOF))
	var saved strings.Builder
	err := snapshotClient(t, truncated, strings.NewReader("whole")).SaveSnapshot(t.Context(), &saved)
	if !errors.Is(err, client.ErrUnavailable) || saved.String() != "half" {
		t.Errorf("got %q, %v; want only the first node's bytes, and ErrUnavailable", &saved, err)
	}
}

// A custom transport need not report its connections, so the request may have been sent.
func TestRestoreSnapshotIsNotRepeatedAfterALostResponse(t *testing.T) {
	_, err := snapshotClient(t, nil, strings.NewReader("{}")).RestoreSnapshot(t.Context(), strings.NewReader("x"), 1, true)
	if !errors.Is(err, client.ErrOutcomeUnknown) {
		t.Errorf("got %v, want ErrOutcomeUnknown", err)
	}
}
