package accounting_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// take charges, pays and records a take that passes, and returns its receipt.
func take(s *shardtest.Shard, e bucket.Edition, cost int64) wire.Receipt {
	op, b := shardtest.Op(e, wire.Op{Kind: wire.Take, Key: "k", Cost: cost, WantsReceipt: true}), s.Bucket(e, "k")
	t := shardtest.Charge(b, cost)
	res := bucket.Result{Result: wire.Result{Status: wire.StatusAllowed}, Edition: e}
	s.Accounts.Cashier().PayTake(op, b, t, &res)
	s.Accounts.Save(b)
	s.Accounts.Cashier().RecordTake(op, t, &res)
	return res.Receipt
}

// refund returns what the first limit gets back.
func refund(s *shardtest.Shard, e bucket.Edition, cost int64, receipt wire.Receipt) int64 {
	b := s.Bucket(e, "k")
	var given bucket.PerLimit
	op := shardtest.Op(e, wire.Op{Kind: wire.Refund, Key: "k", Cost: cost, Receipt: receipt})
	if s.Accounts.Cashier().Refund(op, b, &given) {
		s.Accounts.Save(b)
	}
	return given[0]
}

func grant(s *shardtest.Shard, e bucket.Edition, id string, amount int64) (res bucket.Result, problem *api.Problem) {
	op := shardtest.Op(e, wire.Op{Kind: wire.AddCredits, Key: "k", Grant: &wire.Grant{ID: id, Amount: amount}})
	problem = s.Accounts.ChangeCredits(op, s.Bucket(e, "k"), &res)
	return res, problem
}

func usedAt(s *shardtest.Shard, e bucket.Edition, wall int64) int64 {
	return s.Ledger.Used(accounting.KeyOf(e.Set, "k"), "a", wall)
}

func TestARefundWithAReceiptLowersTheRowOfItsOwnWindow(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Limits(1, shardtest.Kept("a", 10))
	receipt := take(s, e, 6)
	s.Timestamp = shardtest.Hour
	take(s, e, 3)
	testutil.Equal(t, "given to the new window", refund(s, e, 4, receipt), 0)
	testutil.Equal(t, "rows", [2]int64{usedAt(s, e, 0), usedAt(s, e, shardtest.Hour)}, [2]int64{2, 3})
}

func TestARefundOfAnErasedTakeDoesNothing(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Limits(1, shardtest.Kept("a", 10))
	s.Timestamp = 1 * shardtest.Second
	kept := take(s, e, 2)
	s.Timestamp = 5 * shardtest.Second
	erased := take(s, e, 3)
	s.Accounts.Erased = s.Accounts.ErasedBetween(1*shardtest.Second, 6*shardtest.Second)
	testutil.Equal(t, "given for the erased take", refund(s, e, 3, erased), 0)
	testutil.Equal(t, "given for the earlier take", refund(s, e, 2, kept), 2)
}

func TestCreditsPayBeyondTheAllowanceAndReturnFirst(t *testing.T) {
	s := shardtest.New(header.Newest)
	l := shardtest.Kept("a", 10)
	l.Credits = true
	e := s.Limits(1, l)
	grant(s, e, "g", 100)
	receipt := take(s, e, 25)
	testutil.Equal(t, "credits after the take", s.Bucket(e, "k").Credits.Balance, 85)

	testutil.Equal(t, "given", refund(s, e, 18, receipt), 18)
	b := s.Bucket(e, "k")
	testutil.Equal(t, "credits and allowance used", [2]int64{b.Credits.Balance, b.AllowanceUsed()}, [2]int64{100, 7})
	testutil.Equal(t, "row", usedAt(s, e, 0), 7)

	again, _ := grant(s, e, "g", 100)
	testutil.Equal(t, "the same grant is a duplicate", again.Duplicate, true)
	_, problem := grant(s, e, "g", 5)
	testutil.Equal(t, "another amount", problem.Code, api.RequestIDReused)
}

func TestAMeterBeginsWithWhatItsLimitHasUsed(t *testing.T) {
	s := shardtest.New(header.Newest)
	take(s, s.Limits(1, shardtest.Window("a", 10)), 4)
	kept := s.Limits(2, shardtest.Kept("a", 10))
	take(s, kept, 1)
	testutil.Equal(t, "row", usedAt(s, kept, 0), 5)
}

// Package legacy keeps blocks and warnings in format 3, and the ledger in later ones.
func inBothKeepers(t *testing.T, test func(*testing.T, *shardtest.Shard)) {
	for _, format := range []uint8{formats.Ledger.Since() - 1, header.Newest} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) { test(t, shardtest.New(format)) })
	}
}

func TestBlocksEscalateUntilTheKeyIsUnblocked(t *testing.T) {
	inBothKeepers(t, func(t *testing.T, s *shardtest.Shard) {
		e := s.Intern(wire.LimitSet{Limits: []wire.Limit{shardtest.Tokens("a", 1)}, BlockForMS: []int64{1000, 5000}})
		op := shardtest.Op(e, wire.Op{Kind: wire.Take, Key: "k"})
		for _, seconds := range []uint64{1, 5, 5} {
			testutil.Equal(t, "blocked before", s.Accounts.BlockedFor(op, e.Set), 0)
			testutil.Equal(t, "new block", s.Accounts.StartBlock(e.Set, "k"), seconds*shardtest.Second)
			s.Timestamp += shardtest.Second / 2
			testutil.Equal(t, "blocked", s.Accounts.BlockedFor(op, e.Set), seconds*shardtest.Second-shardtest.Second/2)
			s.Timestamp += seconds * shardtest.Second
		}
		s.Accounts.Keeper().Unblock(e.Set, "k")
		testutil.Equal(t, "block after an unblock", s.Accounts.StartBlock(e.Set, "k"), shardtest.Second)
	})
}

func TestAThresholdWarnsOncePerWindow(t *testing.T) {
	inBothKeepers(t, func(t *testing.T, s *shardtest.Shard) {
		l := shardtest.Window("a", 10)
		l.WarnAt = 50
		e := s.Limits(1, l)
		for window := range 2 {
			s.Timestamp = uint64(window) * shardtest.Hour
			take(s, e, 4)
			testutil.Equal(t, "warnings below the threshold", len(s.Warnings), window)
			take(s, e, 1)
			take(s, e, 1)
			testutil.Equal(t, "warnings above it", len(s.Warnings), window+1)
		}
	})
}
