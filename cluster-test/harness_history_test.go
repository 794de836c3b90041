package clustertest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// history is what the callers of one test saw. It is safe for concurrent use.
type history struct {
	start time.Time
	// slack is how far cluster time may run ahead of this process's clock. It is 0 unless the
	// test moves the clocks of nodes.
	slack time.Duration

	mu   sync.Mutex // guards seen
	seen check.History
}

func newHistory(policies ...api.Policy) *history {
	h := &history{start: time.Now()}
	for _, p := range policies {
		h.seen.Edits = append(h.seen.Edits, &check.Edit{Name: p.Name, Policy: &p, Outcome: check.Done})
	}
	return h
}

func (h *history) now() time.Duration { return time.Since(h.start) }

// record calls request, which takes one token, and records the answer.
func (h *history) record(policy, key string, request func(*check.Op) (*oracle.Answer, error)) error {
	called := h.now()
	op := &check.Op{Kind: wire.Take, Policy: policy, Key: key, Cost: 1, Call: int64(called)}
	a, err := request(op)
	if err != nil {
		return fmt.Errorf("take from %s failed after %v: %w", key, h.now()-called, err)
	}
	a.Duplicate = false // op covers the first attempt too, so no check may skip it
	op.Outcome, op.Answer, op.Return = check.Done, a, int64(h.now())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seen.Ops = append(h.seen.Ops, op)
	return nil
}

// takeOverHTTP takes one token through n, without the Go client, and records the answer.
func (h *history) takeOverHTTP(n *node, policy, key string) error {
	return h.record(policy, key, func(op *check.Op) (a *oracle.Answer, err error) {
		op.RequestID = unique("take")
		err = retry(func() error { a, err = n.api().Send(op); return err })
		return a, err
	})
}

// take takes one token and records the answer. It can't be canceled, because the history must include
// every take that was applied.
func (h *history) take(cl *client.Client, policy, key string) error {
	sender := send.Client{Client: cl}
	return h.record(policy, key, func(op *check.Op) (*oracle.Answer, error) {
		return sender.Send(context.Background(), op)
	})
}

// mustTake calls take repeatedly, and stops the test at the first error.
func (h *history) mustTake(t testing.TB, cl *client.Client, policy, key string, times int) {
	t.Helper()
	for range times {
		testutil.Must(t, h.take(cl, policy, key))
	}
}

// allowed returns how many tokens were taken from a bucket.
func (h *history) allowed(policy, key string) (tokens int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, op := range h.seen.Ops {
		if op.Answer.Allowed && op.Policy == policy && op.Key == key {
			tokens += op.Cost
		}
	}
	return tokens
}

// checkAnswers fails the test if [check.Takes] finds a violation.
func (h *history) checkAnswers(t testing.TB) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	check.Verify(t, check.Input{History: &h.seen, Slack: h.slack, TakesOnly: true})
}

// wantSpent fails the test unless callers got exactly want tokens of a bucket, and every node
// says that the bucket has that many fewer.
func (c *cluster) wantSpent(t testing.TB, h *history, p api.Policy, key string, want int64) {
	t.Helper()
	testutil.Equal(t, "tokens taken from "+p.Name+" "+key, h.allowed(p.Name, key), want)
	c.checkCharges(t, h, p, key)
}

// checkCharges checks the answers, and that every node has charged each key exactly what its callers got.
func (c *cluster) checkCharges(t testing.TB, h *history, p api.Policy, keys ...string) {
	t.Helper()
	h.checkAnswers(t)
	for _, key := range keys {
		for _, n := range c.nodes {
			n.wantLeft(t, p.Name, key, p.Limits[0].Burst-h.allowed(p.Name, key))
		}
	}
}
