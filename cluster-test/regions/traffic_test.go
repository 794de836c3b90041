//go:build check

package regions

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// answer is the outcome of a take of one token. The edge decided it between sent and received.
type answer struct {
	edge           *process.Node
	policy         string
	sent, received time.Time
	err            error // an *api.Problem if the edge responded with one

	Allowed bool   `json:"allowed"`
	Source  string `json:"source"`
}

func (a answer) allowed() bool          { return a.Allowed }
func (a answer) leased() bool           { return a.Allowed && a.Source == api.SourceLease }
func (a answer) latency() time.Duration { return a.received.Sub(a.sent) }

func take(edge *process.Node, policy, key string) (a answer) {
	a = answer{edge: edge, policy: policy, sent: time.Now()}
	defer func() { a.received = time.Now() }()
	body, _ := json.Marshal(api.TakeRequest{Policy: policy, Key: key})
	resp, err := process.HTTPClient.Post(edge.URL()+"/v1/take", "application/json", bytes.NewReader(body))
	if err != nil {
		a.err = err
		return a
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		a.err = json.NewDecoder(resp.Body).Decode(&a)
		return a
	}
	problem := new(api.Problem)
	if a.err = json.NewDecoder(resp.Body).Decode(problem); a.err == nil {
		a.err = problem
	}
	return a
}

// traffic sends takes and keeps their answers.
type traffic struct {
	maxOpen int // while a sender has this many takes open, it skips the next ones
	senders sync.WaitGroup

	mu      sync.Mutex
	answers []answer
}

// send takes from one key in the background until ctx ends. It doesn't wait for one answer to send the next take.
func (tr *traffic) send(ctx context.Context, edge *process.Node, policy string, perSecond float64) {
	open := make(chan struct{}, tr.maxOpen)
	interval := time.Duration(float64(time.Second) / perSecond)
	tr.senders.Go(func() {
		for next := time.Now(); ctx.Err() == nil; _ = backoff.Sleep(ctx, time.Until(next)) {
			next = next.Add(interval)
			select {
			case open <- struct{}{}:
				tr.senders.Go(func() { tr.record(take(edge, policy, "busy")); <-open })
			default:
			}
		}
	})
}

func (tr *traffic) record(a answer) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.answers = append(tr.answers, a)
}

// of returns the answers for a policy so far.
func (tr *traffic) of(policy string) []answer {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return filter(tr.answers, func(a answer) bool { return a.policy == policy })
}

// hasSince reports whether a take that was sent after a time has an answer that matches.
func (tr *traffic) hasSince(since time.Time, match func(answer) bool) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, a := range slices.Backward(tr.answers) {
		if a.received.Before(since) {
			break
		}
		if a.sent.After(since) && match(a) {
			return true
		}
	}
	return false
}

func filter(answers []answer, keep func(answer) bool) (kept []answer) {
	for _, a := range answers {
		if keep(a) {
			kept = append(kept, a)
		}
	}
	return kept
}
