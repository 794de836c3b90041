package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// FuzzReply passes any bytes as the reply to a batch with several kinds of operations. The client must not
// panic, and must not report a result unless the reply has it.
func FuzzReply(f *testing.F) {
	var calls []adapter.Request
	for _, kind := range []wire.Kind{wire.Take, wire.Take, wire.Peek, wire.Refund, wire.Reset} {
		calls = append(calls, adapter.Request{Policy: "no-reply-has-a-failure-rule-for-this", Op: wire.Op{Kind: kind, Key: "k", Cost: 1}})
	}
	sets := [][]byte{wire.AppendLimitSet(nil, &wire.LimitSet{Policy: "p", Revision: 3, Limits: []wire.Limit{
		{Name: "a", Rate: 1, PerNS: 1e9, Burst: 10}, {Name: "b", Rate: 1, PerNS: 1e9, Burst: 20},
	}})}
	result := func(s wire.Status) wire.Result { return wire.Result{Status: s, Limits: make([]wire.LimitValues, 2)} }
	failed := func(code api.Code) wire.Result { return wire.Result{Status: wire.StatusError, Code: code, Detail: "x"} }
	allowed, reset := result(wire.StatusAllowed), result(wire.StatusReset)
	f.Add(encodeReply(sets, allowed, result(wire.StatusDenied), result(wire.StatusState), result(wire.StatusRefunded), reset))
	f.Add(encodeReply(sets, reset, allowed, allowed, allowed, allowed))
	f.Add(encodeReply(sets, allowed, failed(api.SessionStale), failed(api.NoLeader), failed(api.OutcomeUnknown), failed(api.InvalidPolicy)))
	f.Add(encodeReply(sets, allowed))

	f.Fuzz(func(t *testing.T, reply []byte) {
		synctest.Test(t, func(t *testing.T) {
			var answered atomic.Bool
			c := scriptedClient(t, func(r *http.Request) any {
				if r.Method == http.MethodGet {
					return api.Cluster{NodeID: "n0", SlotMap: storeSlots}
				}
				if io.Copy(io.Discard, r.Body); answered.Swap(true) {
					return api.NewProblem(api.InvalidRequest, "only the first request gets the reply")
				}
				return reply
			})
			want := statuses(reply, len(calls))
			for i, a := range c.Adapter().Decide(t.Context(), calls) {
				allowed := want[i] == wire.StatusAllowed || want[i] == wire.StatusHeld
				if a.Allowed != allowed && want[i] != wire.StatusState || (a.Err != nil) != (want[i] == wire.StatusError) ||
					errors.Is(a.Err, context.DeadlineExceeded) || a.Remaining < 0 || a.RetryAfter < 0 || a.ResetAfter < 0 {
					t.Errorf("operation %d has the status %d, but got %+v", i, want[i], a)
				}
			}
		})
	})
}

// statuses returns the statuses of a reply that should have n results. Those that can't be decoded are errors.
func statuses(reply []byte, n int) []wire.Status {
	list := slices.Repeat([]wire.Status{wire.StatusError}, n)
	r, err := wire.DecodeReply(reply)
	var res wire.Result
	for i := 0; err == nil && r.N == n && i < n; i++ {
		if _, err = r.Next(&res); err == nil {
			list[i] = res.Status
		}
	}
	return list
}
