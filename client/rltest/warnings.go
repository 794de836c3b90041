package rltest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/observe/webhook"
)

// warningLog holds all warnings of a store.
type warningLog struct {
	all, undelivered outbox.Queue
}

func (s *Store) recordWarning(e api.Event) {
	m := outbox.NewMessage(e.Warning(), 0, s.Now().UnixNano(), rand.Uint64())
	s.warnings.all.Add(m)
	s.warnings.undelivered.Add(m)
}

// Warnings returns the warnings that warn_at has caused so far, oldest first. The store keeps the first 250,000.
func (s *Store) Warnings() (list []api.Warning) {
	for _, it := range s.warnings.all.All() {
		list = append(list, it.Warning())
	}
	return list
}

// DeliverWebhooks tests a webhook receiver by passing each undelivered warning to h, as the signed request that a
// cluster would send to url. url may be just a path, and secret must begin with whsec_. Signatures use the real time,
// because receivers check it.
//
// It returns an error if h rejects any warning, and the next call resends the rejected ones with the same webhook-id.
// The store never sends webhooks automatically, even if it has a webhook URL.
func (s *Store) DeliverWebhooks(h http.Handler, url, secret string) (rejected error) {
	secrets, err := webhook.ParseSecrets(secret)
	if err != nil {
		return fmt.Errorf("rltest: invalid webhook secret: %w", err)
	}
	sign := func(_ context.Context, content []byte) (string, error) { return secrets.Sign(content), nil }
	for _, it := range s.warnings.undelivered.All() {
		req, err := webhook.NewRequest(context.Background(), url, it.Message, time.Now(), sign)
		if err != nil {
			return fmt.Errorf("rltest: invalid webhook URL: %w", err)
		}
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, req); w.Code/100 == 2 {
			s.warnings.undelivered.Remove(it.ID())
		} else {
			rejected = fmt.Errorf("rltest: the handler responded with status %d to the warning %+v", w.Code, it.Warning())
		}
	}
	return rejected
}
