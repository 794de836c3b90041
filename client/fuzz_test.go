package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// FuzzReply passes any bytes as the reply to a batch with several kinds of operations. The client must not
// panic, and must not report a result unless the reply has it.
func FuzzReply(f *testing.F) {
	var calls []adapter.Request
	for _, kind := range []wire.Kind{wire.Take, wire.Take, wire.Peek, wire.Refund, wire.Reset} {
		op := wire.Op{Kind: kind, Key: "k", Cost: 1}
		calls = append(calls, adapter.Request{Policy: "no-reply-has-a-failure-rule-for-this", Op: op})
	}
	sets := [][]byte{wire.AppendLimitSet(nil, &wire.LimitSet{Policy: "p", Revision: 3, Limits: []wire.Limit{
		{Name: "a", Rate: 1, PerNS: 1e9, Burst: 10}, {Name: "b", Rate: 1, PerNS: 1e9, Burst: 20},
	}})}
	result := func(s wire.Status) wire.Result { return wire.Result{Status: s, Limits: make([]wire.LimitValues, 2)} }
	failed := func(code api.Code) wire.Result { return wire.Result{Status: wire.StatusError, Code: code, Detail: "x"} }
	allowed, denied, reset := result(wire.StatusAllowed), result(wire.StatusDenied), result(wire.StatusReset)
	f.Add(encodeReply(sets, allowed, denied, result(wire.StatusState), result(wire.StatusRefunded), reset))
	f.Add(encodeReply(sets, reset, allowed, allowed, allowed, allowed))
	f.Add(encodeReply(sets, allowed,
		failed(api.SessionStale), failed(api.NoLeader), failed(api.OutcomeUnknown), failed(api.InvalidPolicy)))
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
			for i, a := range adapter.StoreOf(c).Decide(t.Context(), identity.Admin{}, calls) {
				what := fmt.Sprintf("operation %d with the status %d", i, want[i])
				if want[i] != wire.StatusState {
					allowed := want[i] == wire.StatusAllowed || want[i] == wire.StatusHeld
					testutil.Equal(t, what+" is allowed", a.Allowed, allowed)
				}
				testutil.Equal(t, what+" fails", a.Err != nil, want[i] == wire.StatusError)
				testutil.Equal(t, what+" times out", errors.Is(a.Err, context.DeadlineExceeded), false)
				if a.Remaining < 0 {
					t.Errorf("%s has a negative number: %+v", what, a)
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
