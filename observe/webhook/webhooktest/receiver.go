// Package webhooktest provides a webhook receiver for tests. It verifies each request with the Standard Webhooks
// library.
package webhooktest

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Secret is the secret of all receivers.
const Secret = "whsec_YSBzZWNyZXQgdGhhdCBvbmx5IHRlc3RzIHVzZQ=="

// SecretFile returns a file for --webhook-secret-file.
func SecretFile(t testing.TB) string {
	path := filepath.Join(t.TempDir(), "webhook-secret")
	testutil.Must(t, os.WriteFile(path, []byte(Secret+"\n"), 0o600))
	return path
}

// Receiver fails its test if a signature is wrong, if a warning changes its id, or if two bodies share one.
type Receiver struct {
	Down atomic.Bool // it responds with 503

	t        testing.TB
	verifier *standardwebhooks.Webhook

	mu       sync.Mutex
	ids      map[api.Warning]string
	bodies   map[string]string // by id
	accepted map[string]bool   // by id
}

// New returns a receiver that is up.
func New(t testing.TB) *Receiver {
	verifier, err := standardwebhooks.NewWebhook(Secret)
	testutil.Must(t, err)
	return &Receiver{
		t: t, verifier: verifier, ids: map[api.Warning]string{}, bodies: map[string]string{}, accepted: map[string]bool{},
	}
}

// Seen returns how many different warnings have arrived, also while the receiver was down.
func (rc *Receiver) Seen() int {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return len(rc.ids)
}

// Accepted returns how many different warnings have arrived while the receiver was up.
func (rc *Receiver) Accepted() int {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return len(rc.accepted)
}

func (rc *Receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil { // the sender has died
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	var hook api.Webhook
	if err := errors.Join(rc.verifier.Verify(body, r.Header), json.Unmarshal(body, &hook)); err != nil {
		rc.t.Errorf("webhook %s with %v: %v", body, r.Header, err)
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	id := r.Header.Get("webhook-id")
	if cmp.Or(rc.ids[hook.Data], id) != id || cmp.Or(rc.bodies[id], string(body)) != string(body) {
		rc.t.Errorf("%s has the id %s; before, it had %q, and that id was for %q", body, id, rc.ids[hook.Data], rc.bodies[id])
	}
	rc.ids[hook.Data], rc.bodies[id] = id, string(body)
	if rc.Down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
	} else {
		rc.accepted[id] = true
	}
}

// RoundTrip lets the receiver replace the network.
func (rc *Receiver) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	rc.ServeHTTP(w, r)
	return w.Result(), nil
}
