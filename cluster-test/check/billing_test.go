//go:build soak

package check_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// accounts is what a customer was told. Their allowance is 10, with 2 as headroom.
type accounts struct {
	check.Statement
	grant, duplicate, first, ordinary, urgent, tooMuch *check.Op
}

func newAccounts() *accounts {
	told := func(op check.Op, a oracle.Answer) *check.Op {
		op.Policy, op.Key, op.Outcome, op.Answer = "p", "{acme}ann", check.Done, &a
		return &op
	}
	row := func(key string, used, fromCredits int64) []api.Usage {
		return []api.Usage{{Key: key, Used: used, FromCredits: fromCredits, WindowStart: new(time.Unix(0, 0))}}
	}
	add := check.Op{Kind: wire.AddCredits, Grant: &wire.Grant{ID: "a", Amount: 20}}
	return &accounts{
		grant:     told(add, oracle.Answer{Credits: 20}),
		duplicate: told(add, oracle.Answer{Credits: 20, Duplicate: true}),
		first:     told(check.Op{Kind: wire.Take, Cost: 15}, oracle.Answer{Allowed: true, Credits: 15}),
		ordinary:  told(check.Op{Kind: wire.Take, Cost: 13}, oracle.Answer{Allowed: true, Credits: 2}),
		urgent:    told(check.Op{Kind: wire.Take, Cost: 1, Priority: true}, oracle.Answer{Allowed: true, Credits: 1}),
		tooMuch:   told(check.Op{Kind: wire.Take, Cost: 2, Priority: true}, oracle.Answer{Credits: 1}),
		Statement: check.Statement{
			Call: 1, Return: 1, Policy: "p", AtRest: true, HasParent: true,
			Credits: api.CreditList{Balance: 1, Grants: []api.Grant{{Key: "{acme}ann", ID: "a", Amount: 20, Remaining: 1, Spent: 19}}},
			Usage:   append(row("{acme}ann", 29, 19), row("{acme}bob", 3, 0)...), ParentUsage: row("{acme}", 32, 0),
		},
	}
}

func (b *accounts) check() error {
	set := oracle.Overrides{}.Set(&api.Policy{Limits: []api.Limit{
		{Algorithm: "fixed_window", Rate: 10, Per: api.Month, Keep: 1, Credits: true, Headroom: "20%"},
	}}, "", 5)
	var billingChecker check.BillingChecker
	ops := []*check.Op{b.grant, b.first, b.ordinary, b.urgent, b.tooMuch}
	for _, op := range ops {
		billingChecker.Add(&check.Sale{Op: op, Meters: set.Meters, Limits: set.Limits})
	}
	return append(billingChecker.CheckAdmissions(), b.Check(&billingChecker, append(ops, b.duplicate), 0, 0)...).Err()
}

func TestTheBillingCheckerFindsWrongCreditsAndBudgets(t *testing.T) {
	testutil.Must(t, newAccounts().check())
	for _, c := range []struct {
		name, want string
		change     func(b *accounts, g *api.Grant)
	}{
		{"a grant loses a token", "doesn't add up", func(_ *accounts, g *api.Grant) { g.Remaining-- }},
		{"a grant is overspent", "doesn't add up", func(_ *accounts, g *api.Grant) { g.Remaining, g.Spent = -1, 21 }},
		{"the balance differs", "the balance is 2", func(b *accounts, _ *api.Grant) { b.Credits.Balance++ }},
		{"a lasting grant expires", "too early", func(_ *accounts, g *api.Grant) { g.Remaining, g.Expired = 0, 1 }},
		{"nobody has voided it", "no request explains", func(_ *accounts, g *api.Grant) { g.Remaining, g.Voided = 0, 1 }},
		{"nobody has added it", "no request explains", func(_ *accounts, g *api.Grant) { g.ID = "b" }},
		{"a grant is lost", "was confirmed", func(b *accounts, _ *api.Grant) { b.Credits = api.CreditList{} }},
		{"a void is lost", "was confirmed", func(b *accounts, _ *api.Grant) { b.duplicate.Kind = wire.VoidCredits }},
		{"two shards list it", "listed twice", func(b *accounts, g *api.Grant) { b.Credits.Grants = []api.Grant{*g, *g} }},
		{"an id counts twice", "added twice", func(b *accounts, _ *api.Grant) { b.duplicate.Answer.Duplicate = false }},
		{"a spent token stays", "want at most 15", func(b *accounts, _ *api.Grant) { b.first.Answer.Credits++ }},
		{"a spent token returns", "want at most 1", func(b *accounts, _ *api.Grant) { b.tooMuch.Answer.Credits++ }},
		{"too much passes", "at most 1 tokens", func(b *accounts, _ *api.Grant) { b.tooMuch.Answer.Allowed = true }},
		{"the headroom is eaten", "2 are headroom", func(b *accounts, _ *api.Grant) { b.urgent.Priority = false }},
		{"from_credits is too low", "from_credits is", func(b *accounts, _ *api.Grant) { b.Usage[0].FromCredits-- }},
		{"from_credits exceeds used", "but 19 from", func(b *accounts, _ *api.Grant) { b.Usage[0].Used = 18 }},
		{"a debt is forgotten", "the debt is 0", func(b *accounts, _ *api.Grant) { b.NoAllowance = true }},
		{"a debt is made up", "the debt is 14", func(b *accounts, _ *api.Grant) { b.Credits.Debt = 14 }},
		{"only the user is charged", "their organizations", func(b *accounts, _ *api.Grant) { b.Usage[1].Used++ }},
		{"the organization pays later", "their organizations", func(b *accounts, _ *api.Grant) {
			b.ParentUsage[0].WindowStart = new(time.Unix(2, 0))
		}},
	} {
		b := newAccounts()
		c.change(b, &b.Credits.Grants[0])
		if err := b.check(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: the till says %v, want %q", c.name, err, c.want)
		}
	}
}

func TestTheBillingCheckerFindsWrongPartsOfRows(t *testing.T) {
	inFormat5 := func() *accounts {
		b := newAccounts()
		b.Postings, b.NoOverage = true, true
		b.Usage[0].Included, b.Usage[1].Included = 10, 3
		return b
	}
	testutil.Must(t, inFormat5().check())
	for _, c := range []struct {
		name, want string
		change     func(b *accounts, row *api.Usage)
	}{
		{"nothing pays a token", "don't add up", func(_ *accounts, r *api.Usage) { r.Included-- }},
		{"a part is negative", "don't add up", func(_ *accounts, r *api.Usage) { r.Included, r.Overage = 11, -1 }},
		{"a debt is forgotten", "the rows owe 1, but the debt is 0", func(_ *accounts, r *api.Usage) { r.Included, r.Owed = 9, 1 }},
		{"a debt is made up", "the rows owe 0, but the debt is 1", func(b *accounts, _ *api.Usage) { b.Credits.Debt = 1 }},
		{"a token is free", "has no allowance", func(b *accounts, _ *api.Usage) { b.NoAllowance = true }},
		{"a token is billed", "always enforced", func(_ *accounts, r *api.Usage) { r.Included, r.Overage = 9, 1 }},
	} {
		b := inFormat5()
		c.change(b, &b.Usage[0])
		if err := b.check(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: the till says %v, want %q", c.name, err, c.want)
		}
	}
}

func TestOnlyRowsFromBeforeTheUpgradeMayLackTheirParts(t *testing.T) {
	b := newAccounts()
	b.Parts = check.Parts{Postings: true, Since: time.Unix(1, 0)}
	testutil.Must(t, b.check())
	b.Since = time.Unix(0, 0)
	wantViolation(t, b.check(), "don't add up")
}

func TestTheBillingCheckerFindsWrongSpendingWithoutKeep(t *testing.T) {
	b := newAccounts()
	b.NoKeep, b.Usage, b.Credits.Debt = true, nil, 11
	wantViolation(t, b.check(), "29 tokens were served, but 30 are spent or owed")
	b.Credits.Debt = 9
	testutil.Must(t, b.check())
	b.NoAllowance = true
	wantViolation(t, b.check(), "29 tokens were served, but 28 are spent or owed")
}

// admit returns what the billing checker finds if all these requests were allowed.
func admit(p api.Policy, ops ...check.Op) error {
	set := oracle.Overrides{}.Set(&p, "", 5)
	var billingChecker check.BillingChecker
	for _, op := range ops {
		op.Answer.Allowed = true
		billingChecker.Add(&check.Sale{Op: &op, Limits: set.Limits, Postings: true})
	}
	return billingChecker.CheckAdmissions().Err()
}

var plenty = api.Limit{Algorithm: "fixed_window", Rate: 100, Per: api.Month, Credits: true}

func TestTheBillingCheckerFindsTooManyPermits(t *testing.T) {
	p := api.Policy{Limits: []api.Limit{plenty, {Name: "jobs", Algorithm: "concurrency", Max: 1}}}
	acquire := func(id byte, at time.Duration) check.Op {
		a := &oracle.Answer{Hold: []byte{id}, Commit: &api.Commit{TimeNS: uint64(at)}}
		return check.Op{Kind: wire.Acquire, TTLMS: 1000, Answer: a}
	}
	release := check.Op{Kind: wire.ReleasePermit, Hold: []byte{1}, Answer: &oracle.Answer{}}
	testutil.Must(t, admit(p, acquire(1, 0), release, acquire(2, 0), acquire(3, time.Second)))
	wantViolation(t, admit(p, acquire(1, 0), acquire(2, time.Second-1)), "1 of 1 permits were held")
}

func TestTheBillingCheckerFindsAnExceededPool(t *testing.T) {
	p := api.Policy{Limits: []api.Limit{plenty}, Pool: []api.Limit{{Name: "pool", Algorithm: "fixed_window", Rate: 10, Per: api.Month}}}
	take := func(key string, cost int64) check.Op {
		return check.Op{Kind: wire.Take, Key: key, Cost: cost, Answer: &oracle.Answer{}}
	}
	testutil.Must(t, admit(p, take("ann", 6), take("bob", 4)))
	wantViolation(t, admit(p, take("ann", 6), take("bob", 5)), "in its pool")
}

func TestTheBillingCheckerFindsWrongAtomicBatches(t *testing.T) {
	take := func(a oracle.Answer) *check.Op {
		return &check.Op{Kind: wire.Take, Atomic: 1, Outcome: check.Done, Answer: &a}
	}
	allowed, denied := take(oracle.Answer{Allowed: true, Receipt: "a"}), take(oracle.Answer{})
	testutil.Must(t, check.CheckBatches([]*check.Op{denied, denied}).Err())
	wantViolation(t, check.CheckBatches([]*check.Op{allowed, denied}).Err(), "only in part")
	wantViolation(t, admit(api.Policy{Limits: []api.Limit{plenty}}, *allowed, *allowed), "the receipt of another take")
}

func wantViolation(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("the till says %v, want %q", err, want)
	}
}
