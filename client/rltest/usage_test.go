package rltest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// bill is a store whose policy "p" has 1,000 tokens a month, and a client. The month ends a second after the start.
type bill struct {
	*rltest.Store
	t *testing.T
	c *client.Client
}

// runBill runs f in virtual time, so that outages cost none. settings are more lines of the policy.
func runBill(t *testing.T, settings string, f func(bill)) {
	synctest.Test(t, func(t *testing.T) {
		doc := "name: p\nlimits: [{algorithm: fixed_window, rate: 1000, per: month, keep: 12}]\n" + settings
		store := rltest.New(t, doc, rltest.At(time.Date(2026, 1, 31, 23, 59, 59, 0, time.UTC)))
		f(bill{store, t, store.Client()})
	})
}

func (b bill) take(cost int64, opts ...client.TakeOption) client.Decision {
	b.t.Helper()
	d, err := b.c.Take(b.t.Context(), "p", "k", cost, opts...)
	testutil.Must(b.t, err)
	if d.Receipt == "" {
		b.t.Fatalf("a take has no receipt: %+v", d)
	}
	return d
}

// serve takes n single tokens, which must be allowed, and returns the last decision.
func (b bill) serve(n int) (d client.Decision) {
	b.t.Helper()
	for i := range n {
		if d = b.take(1); !d.Allowed {
			b.t.Fatalf("take %d was denied: %+v", i+1, d)
		}
	}
	return d
}

// endOutage returns once the client has noticed.
func (b bill) endOutage() {
	b.SetOutage(rltest.Healthy)
	time.Sleep(10 * time.Second) // virtual time
}

// wantUsage compares the rows, oldest first.
func (b bill) wantUsage(want ...int64) {
	b.t.Helper()
	list, err := b.c.Usage(b.t.Context(), api.UsageQuery{Policy: "p", Window: api.WindowAll})
	testutil.Must(b.t, err)
	slices.SortFunc(list.Usage, func(a, b api.Usage) int { return a.WindowStart.Compare(*b.WindowStart) })
	var got []int64
	for _, row := range list.Usage {
		got = append(got, row.Used)
		testutil.Equal(b.t, "unconfirmed tokens", row.Unconfirmed, 0)
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("the windows have used %v, want %v", got, want)
	}
}

func TestALeaseThatIsOpenWhenItsWindowEndsTakesNothingFromTheNext(t *testing.T) {
	runBill(t, "mode: leased\nlease_ttl: 30s", func(b bill) {
		testutil.Equal(b.t, "the source", b.serve(400).Source, api.SourceLease)
		b.Advance(time.Second)
		b.serve(850)
		b.wantUsage(400, 850)
		b.serve(150)
		testutil.Equal(b.t, "one more is allowed", b.take(1).Allowed, false)
	})
}

func TestALeaseIsReportedAfterAnOutage(t *testing.T) {
	runBill(t, "mode: leased", func(b bill) {
		b.serve(400)
		b.SetOutage(rltest.NoLeader)
		for range 3 {
			b.Advance(10 * time.Minute)
			time.Sleep(10 * time.Second)
		}
		b.endOutage()
		b.c.Close()
		b.c = b.Client()
		b.wantUsage(400)
	})
}

func TestASoftKeyIsBilledThroughAnOutageThatCrossesWindows(t *testing.T) {
	for _, outage := range []rltest.Outage{rltest.NoLeader, rltest.NoAnswer} {
		runBill(t, "mode: soft", func(b bill) {
			b.serve(64)
			b.SetOutage(outage)
			b.serve(200)
			b.Advance(time.Second)
			time.Sleep(3 * time.Minute) // longer than other batches are retried
			testutil.Equal(b.t, "the source", b.serve(348).Source, api.SourceSoft)
			b.endOutage()
			b.wantUsage(264, 348)
		})
	}
}

func TestARefundUndoesOnlyItsOwnTake(t *testing.T) {
	for _, mode := range []string{api.ModeStrict, api.ModeLeased, api.ModeSoft} {
		t.Run(mode, func(t *testing.T) {
			runBill(t, "mode: "+mode, func(b bill) {
				b.serve(100)
				testutil.Must(b.t, b.c.Refund(b.t.Context(), b.take(3)))
				late, elsewhere := b.take(7), b.take(20)
				b.Advance(time.Second)
				b.serve(990)
				testutil.Must(b.t, b.c.Refund(b.t.Context(), late))
				b.wantUsage(120, 990)
				_, err := b.Client().RefundReceipt(b.t.Context(), "p", "k", elsewhere.Receipt)
				testutil.Must(b.t, err)
				b.wantUsage(100, 990)
				testutil.Equal(b.t, "tokens left", left(b.t, b.c, "p"), 10)
			})
		})
	}
}

func TestRefundingAnUnrecordedTakeLeavesTheBillAlone(t *testing.T) {
	for _, rule := range []string{api.FailOpen, api.FailLocal} {
		runBill(t, "on_unavailable: "+rule, func(b bill) {
			b.take(900)
			b.SetOutage(rltest.NoLeader)
			d := b.take(100)
			testutil.Equal(b.t, "the source", d.Source, rule)
			b.endOutage()
			testutil.Must(b.t, b.c.Refund(b.t.Context(), d))
			for range 9 {
				_, err := b.c.RefundN(b.t.Context(), "p", "k", 100, client.Receipt(d.Receipt))
				testutil.Must(b.t, err)
			}
			b.wantUsage(900)
			testutil.Equal(b.t, "tokens left", left(b.t, b.c, "p"), 100)
		})
	}
}

func TestRefundUndoesShadowedTakesAndOverdraws(t *testing.T) {
	for settings, opts := range map[string][]client.TakeOption{"enforcement: shadow": nil, "": {client.Overdraw()}} {
		runBill(t, settings, func(b bill) {
			b.take(900)
			d := b.take(5000, opts...)
			b.wantUsage(5900)
			for range 2 { // the second has no effect
				testutil.Must(b.t, b.c.Refund(b.t.Context(), d))
			}
			b.wantUsage(900)
			testutil.Equal(b.t, cmp.Or(settings, "overdraw")+": tokens left", left(b.t, b.c, "p"), 100)
		})
	}
}

func TestUnblockAndKeepUsageLeaveTheBillAlone(t *testing.T) {
	runBill(t, "block_for: 1h", func(b bill) {
		first := b.take(900, client.RequestID("first"))
		testutil.Equal(b.t, "the receipt of a duplicate", b.take(900, client.RequestID("first")).Receipt, first.Receipt)
		b.take(200)
		testutil.Equal(b.t, "the limit that denies", b.take(1).LimitName, api.BlockLimit)
		testutil.Must(b.t, b.c.Unblock(b.t.Context(), "p", "k"))
		testutil.Equal(b.t, "tokens left after Unblock", b.take(1).Remaining, 99)
		testutil.Must(b.t, b.c.Reset(b.t.Context(), "p", "k", client.KeepUsage()))
		testutil.Equal(b.t, "tokens left after Reset", left(b.t, b.c, "p"), 1000)
		b.wantUsage(901)

		_, err := b.c.RefundN(b.t.Context(), "p", "k", 1, client.Receipt("rct_?"))
		testutil.Contains(b.t, "the error for a damaged receipt", fmt.Sprint(err), "exactly as the take returned it")
	})
}

func TestAResetRefillsAndUnblocksButKeepsTheBill(t *testing.T) {
	runBill(t, "block_for: 1h", func(b bill) {
		b.take(900)
		b.take(200)
		testutil.Must(b.t, b.c.Reset(b.t.Context(), "p", "k", client.KeepUsage()))
		testutil.Equal(b.t, "the limit that denies", b.take(1).LimitName, api.BlockLimit)
		testutil.Must(b.t, b.c.Reset(b.t.Context(), "p", "k"))
		testutil.Equal(b.t, "tokens left", b.take(1).Remaining, 999)
		b.wantUsage(901)
		testutil.Must(b.t, b.c.Reset(b.t.Context(), "p", "k", client.EraseUsage()))
		b.wantUsage()
	})
}

func TestASlowCallIsBilledAtItsRealCost(t *testing.T) {
	runBill(t, "", func(b bill) {
		r, err := b.c.Reserve(b.t.Context(), "p", "k", 700)
		testutil.Must(b.t, err)
		b.Advance(9 * time.Minute)
		_, err = r.Commit(b.t.Context(), 40)
		testutil.Must(b.t, err)
	})
}

func TestAResetThatStopsHalfwayHasAnUnknownOutcome(t *testing.T) {
	runBill(t, "block_for: 1h", func(b bill) {
		failUnblocks := func(_ context.Context, operation, _ string) (string, func(error)) {
			if operation == "unblock" {
				b.SetOutage(rltest.NoLeader)
			}
			return "", func(error) {}
		}
		err := b.Client(client.WithTracer(failUnblocks)).Reset(b.t.Context(), "p", "k")
		testutil.Equal(b.t, "the outcome is unknown", errors.Is(err, client.ErrOutcomeUnknown), true)
		testutil.Equal(b.t, "nothing was applied", errors.Is(err, client.ErrUnavailable), false)
		testutil.Contains(b.t, "the error", err.Error(), "was refilled")
	})
}
