package bucket

import (
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// CopyFrom names each field, so it could forget a new one.
func TestCopyFromCopiesEveryField(t *testing.T) {
	b := newBucket(limits(tokens("a", 10), tokens("b", 20)))
	b.Key, b.Place.Found, b.At.Wall, b.Credits.Debt = "k", true, 1, 1
	b.Edit, b.MetersEdited, b.Revived, b.DebtFell = Edited, true, true, true
	b.Ended, b.QueuedFor = new(Bucket), 1
	b.permits, b.leases, b.leasedTokens = []*Hold{{}}, []*Hold{{}, {}}, 1
	for field, value := range reflect.ValueOf(*b).Fields() {
		if value.IsZero() {
			t.Errorf("give %s a value in this test", field.Name)
		}
	}
	copied := new(Bucket)
	copied.CopyFrom(b)
	if !reflect.DeepEqual(copied, b) {
		t.Errorf("got %+v, want %+v", copied, b)
	}
}

func TestAnEditKeepsWhatLimitsOfTheSameNameHaveUsed(t *testing.T) {
	b := newBucket(wire.LimitSet{Revision: 2, Limits: []wire.Limit{tokens("a", 10), tokens("b", 10)}})
	decide(View{Bucket: b}, Ask{Price: Uniform(4)})

	b.Adopt(editionOf(wire.LimitSet{Revision: 1, Limits: []wire.Limit{tokens("a", 99)}}), header.Newest)
	testutil.Equal(t, "edit by an older revision", b.Edit, Unedited)

	newer := editionOf(wire.LimitSet{Revision: 3, Limits: []wire.Limit{tokens("new", 7), tokens("a", 20)}})
	b.Adopt(newer, header.Newest)
	testutil.Equal(t, "edit by a newer revision", b.Edit, Renumbered)
	testutil.Equal(t, "tokens left", [2]int64{b.Left(0), b.Left(1)}, [2]int64{7, 16})
}

// These are the examples in the comment of SettleReservation.
func TestACommitRefundsOrChargesUpToADebtOfOneBurst(t *testing.T) {
	for final, want := range map[int64]wire.HoldResult{
		5:   {Committed: 5, Refunded: 15},
		500: {Committed: 200, Charged: 180},
	} {
		b := newBucket(limits(tokens("a", 100)))
		decide(View{Bucket: b}, Ask{Price: Uniform(20)})
		h := &Hold{Entry: holds.Entry{Cost: 20}, Edition: b.Edition, Kind: wire.Reserve}
		var s Settlement
		b.SettleReservation(h, Uniform(final), Returned{}, &s)
		testutil.Equal(t, "result", s.HoldResult, want)
		testutil.Equal(t, "tokens left", b.Left(0), 100-want.Committed)
	}
}

func TestALeaseGetsAFairShareAndCountsAgainstTheBurstUntilItExpires(t *testing.T) {
	v := View{Bucket: newBucket(limits(tokens("a", 100)))}
	var verdict Verdict
	if problem := v.JudgeLease(1, 80, &verdict); problem != nil {
		t.Fatal(problem)
	}
	testutil.Equal(t, "granted", verdict.Price.Cost, 50)
	v.Apply(&verdict, nil)
	v.SetLeases([]*Hold{{Entry: holds.Entry{Cost: 50, Expires: 10 * hour}}}, 50)

	v.Advance(v.At.ShiftTo(10*hour - 1))
	testutil.Equal(t, "tokens before the expiry", v.Left(0), 50)
	v.Advance(v.At.ShiftTo(10*hour + hour/10))
	testutil.Equal(t, "tokens six minutes after it", v.Left(0), 60)
}
