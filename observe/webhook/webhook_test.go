package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/webhook/webhooktest"
)

func signer(t *testing.T, text string) Signer {
	secrets, err := ParseSecrets(text)
	testutil.Must(t, err)
	return func(_ context.Context, content []byte) (string, error) { return secrets.Sign(content), nil }
}

func message(key string, at time.Time) outbox.Message {
	w := api.Warning{Policy: "api", Key: key, LimitName: "month", Threshold: "80%", Used: 800, Limit: 1000}
	return outbox.NewMessage(w, 0, at.UnixNano())
}

func TestTheStandardLibraryAcceptsEitherOfTwoSecrets(t *testing.T) {
	m := message("acme", time.Date(2026, 12, 27, 10, 0, 0, 5, time.UTC))
	for _, text := range []string{webhooktest.Secret + "\r\nwhsec_b3RoZXI=\r\n", "whsec_b3RoZXI\n" + webhooktest.Secret} {
		req, err := NewRequest(t.Context(), "/", m, time.Now(), signer(t, text))
		testutil.Must(t, err)
		var body strings.Builder
		req.Body = io.NopCloser(io.TeeReader(req.Body, &body))
		webhooktest.New(t).ServeHTTP(httptest.NewRecorder(), req)
		testutil.Equal(t, "the body", body.String(), `{"type":"limit.warning","timestamp":"2026-12-27T10:00:00Z",`+
			`"data":{"policy":"api","key":"acme","limit_name":"month","threshold":"80%","used":800,"limit":1000}}`)
	}
}

func TestErrorsAboutTheSecretDoNotShowIt(t *testing.T) {
	wantError := func(path, want string) {
		t.Helper()
		if _, err := ReadSecrets(path); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	path := filepath.Join(t.TempDir(), "secret")
	wantError(path, "cannot read --webhook-secret-file")
	wantError("whsec_hush", "write the secret to a file")
	for text, want := range map[string]string{
		"\n": "is empty", "hush": "must be whsec_", "whsec_": "must be whsec_", "whsec_hush!": "must be whsec_",
		"whsec_" + strings.Repeat("hush", 999): "more than",
		"whsec_hush\xe9":                       "save the file as UTF-8",
	} {
		testutil.Must(t, os.WriteFile(path, []byte(text), 0o600))
		wantError(path, want)
	}
}

func TestASecretFileMayHaveAByteOrderMark(t *testing.T) {
	for _, file := range []string{"\ufeffwhsec_a2V5", testutil.UTF16("whsec_a2V5\r\n")} {
		secrets, err := ParseSecrets(file)
		testutil.Must(t, err)
		testutil.Equal(t, "the secret", string(secrets[0]), "key")
	}
}

func TestAShortSecretGetsAWarning(t *testing.T) {
	enough, short := "whsec_"+strings.Repeat("A", 32), "whsec_"+strings.Repeat("A", 31) // 24 and 23 bytes
	for text, want := range map[string]bool{enough: false, short: true, enough + "\n" + short: true} {
		secrets, err := ParseSecrets(text)
		testutil.Must(t, err)
		testutil.Equal(t, "a warning about "+text, secrets.Warning() != "", want)
	}
}

func TestCredentialsReachOnlyTheReceiver(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, password, _ := r.BasicAuth(); {
		case r.URL.Path == "/redirect":
			http.Redirect(w, r, "/ok?"+r.URL.RawQuery, http.StatusTemporaryRedirect)
		case r.URL.Path == "/abort":
			panic(http.ErrAbortHandler)
		case password != "hush" || r.URL.RawQuery != "token=hush":
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	c := NewClient(nil, signer(t, webhooktest.Secret))
	defer c.Close()
	post := func(path string) error {
		url := fmt.Sprintf("http://ann:hush@%s/%s?token=hush", server.Listener.Addr(), path)
		return c.post(t.Context(), url, message("k", time.Now()), time.Now())
	}
	testutil.Must(t, post("ok"))
	testutil.Contains(t, "the error", fmt.Sprint(post("redirect")), "307, and redirects aren't followed")
	if err := post("abort"); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("got %v", err)
	}
}

// shard runs a sender in virtual time. It is also the receiver, and the start of a key says how it responds.
type shard struct {
	queue              outbox.Queue
	refusing, ackFails atomic.Bool
	dials, dropped     atomic.Int64

	mu       sync.Mutex
	attempts map[string][]time.Time // by key
}

func withShard(t *testing.T, test func(*testing.T, *shard)) {
	synctest.Test(t, func(t *testing.T) {
		s := &shard{attempts: map[string][]time.Time{}}
		go s.newSender(t, s).Run(t.Context())
		synctest.Wait()
		test(t, s)
	})
}

func (s *shard) newSender(t *testing.T, receiver http.RoundTripper) *Sender {
	return &Sender{
		Client: NewClient(receiver, signer(t, webhooktest.Secret)), Queue: &s.queue, Now: time.Now, Ack: s.ack,
		URL:   func() (string, error) { return "http://receiver.invalid", nil },
		Stats: new(Stats), Logger: slog.New(slog.DiscardHandler),
	}
}

func (s *shard) ack(_ context.Context, acks []fsm.Ack) error {
	if s.ackFails.Load() {
		return errors.New("no quorum")
	}
	for _, a := range acks {
		if s.queue.Remove(a.ID) && a.Dropped {
			s.dropped.Add(1)
		}
	}
	return nil
}

func (s *shard) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.dials.Add(1); s.refusing.Load() {
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	}
	var hook api.Webhook
	if err := json.NewDecoder(r.Body).Decode(&hook); err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.attempts[hook.Data.Key] = append(s.attempts[hook.Data.Key], time.Now())
	s.mu.Unlock()
	switch kind, _, _ := strings.Cut(hook.Data.Key, " "); kind {
	case "hang":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "reject":
		return &http.Response{StatusCode: http.StatusGone, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

func (s *shard) add(n int, kind string, age time.Duration) {
	for i := range n {
		s.queue.Add(message(fmt.Sprint(kind, " ", i), time.Now().Add(-age)))
	}
}

func (s *shard) wantPendingAfter(t *testing.T, wait time.Duration, want int) {
	t.Helper()
	time.Sleep(wait)
	testutil.Equal(t, "pending", s.queue.Backlog().Len, want)
}

func TestFailingWarningsAreRetriedEachMinuteAndHoldUpNoOthers(t *testing.T) {
	withShard(t, func(t *testing.T, s *shard) {
		s.add(300, "reject", 0)
		s.add(2, "hang", 0)
		time.Sleep(time.Second)
		for i := range 300 {
			s.add(1, fmt.Sprint("accept ", i), 0)
			s.wantPendingAfter(t, time.Second, 302)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, it := range s.queue.All() {
			times := append(s.attempts[it.Warning().Key], time.Now())
			testutil.Between(t, "attempts", len(times), 5, 20)
			for i := range times[1:] {
				testutil.Between(t, "the time between attempts", times[i+1].Sub(times[i]), 0, time.Minute)
			}
		}
	})
}

func TestABacklogOnWhichTheReceiverHangsHoldsUpNoNewWarnings(t *testing.T) {
	withShard(t, func(t *testing.T, s *shard) {
		s.add(300, "hang", 0) // more than maxOpen
		time.Sleep(requestTimeout + time.Second)
		for i := range 300 {
			s.add(1, fmt.Sprint("accept ", i), 0)
			s.wantPendingAfter(t, time.Second, 300)
		}
	})
}

func TestAWarningIsDroppedWhenItFailsAfterThreeDays(t *testing.T) {
	withShard(t, func(t *testing.T, s *shard) {
		s.add(1, "reject", 72*time.Hour-5*time.Minute)
		s.add(1, "accept", 100*time.Hour)
		s.wantPendingAfter(t, 5*time.Minute-time.Second, 1)
		s.wantPendingAfter(t, time.Minute, 0)
		testutil.Equal(t, "dropped", s.dropped.Load(), 1)
	})
}

func TestALargeBacklogCostsFewDialsAndArrivesWithinAMinute(t *testing.T) {
	withShard(t, func(t *testing.T, s *shard) {
		const backlog = 70 * minRate
		s.refusing.Store(true)
		s.add(backlog, "accept", 0)
		s.wantPendingAfter(t, time.Minute, backlog)
		testutil.Between(t, "dials", s.dials.Load(), 60, backlog/10)
		s.refusing.Store(false)
		s.wantPendingAfter(t, time.Minute, 0)
	})
}

func TestNothingIsSentAgainAfterAFailedAckOrARemoval(t *testing.T) {
	withShard(t, func(t *testing.T, s *shard) {
		s.ackFails.Store(true)
		s.add(1, "reject", 0)
		s.add(1, "accept", 0)
		s.wantPendingAfter(t, time.Second, 2)
		s.queue.Remove(s.queue.All()[0].ID())
		s.ackFails.Store(false)
		s.wantPendingAfter(t, time.Minute, 0)
		testutil.Equal(t, "requests", s.dials.Load(), 2)
	})
}

func TestAReceiverThatIsDownForAnHourGetsEveryWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, receiver := new(shard), webhooktest.New(t)
		receiver.Down.Store(true)
		time.AfterFunc(time.Hour, func() { receiver.Down.Store(false) })
		for leader := range 4 {
			s.add(5, fmt.Sprint(leader), 0)
			term, cancel := context.WithTimeout(t.Context(), (time.Hour+time.Minute)/4)
			s.newSender(t, receiver).Run(term)
			cancel()
		}
		testutil.Equal(t, "accepted", receiver.Accepted(), 20)
		s.wantPendingAfter(t, 0, 0)
	})
}
