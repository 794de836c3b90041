package check

import (
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Statement has complete listings of a policy with credits.
type Statement struct {
	Call, Return int64 // like those of an [Op]
	Policy       string
	Credits      api.CreditList
	Parts

	// AtRest means that the listings of usage are from the same state as Credits. The policy must have had no resets,
	// imports or refunds without a receipt.
	AtRest      bool
	Usage       []api.Usage // the rows of its limit with credits
	NoAllowance bool        // no key has ever had one
	NoKeep      bool        // that limit has no rows. It must not have had overage or shadow enforcement
	NoOverage   bool        // it has never had overage or shadow enforcement
	// If HasParent, each request also had a budget whose key is the {tag} of its own. ParentUsage has those rows.
	HasParent   bool
	ParentUsage []api.Usage
}

// RowsKept is how long the policies of a [Statement] must keep their usage.
const RowsKept = 30 * time.Minute

// Check returns what is wrong with the statement. ops is what callers were told, and billingChecker has the policy's
// sales. The cluster's time of day has stayed between earliest and latest; a wrong clock may have made it forget rows
// and grants.
func (s *Statement) Check(billingChecker *BillingChecker, ops []*Op, earliest, latest int64) (found Violations) {
	report := func(format string, args ...any) {
		found.add(WrongCredits, "in the statement of %s at %v, "+format, append([]any{s.Policy, time.Duration(s.Call)}, args...)...)
	}
	s.checkSums(report, latest)
	if time.Duration(latest-earliest) < 90*24*time.Hour {
		s.checkGrants(report, ops)
	}
	switch {
	case !s.AtRest || time.Duration(latest-earliest) >= RowsKept:
	case s.NoKeep:
		s.checkSpending(report, billingChecker, latest)
	default:
		s.checkPayments(report)
		found = append(found, s.checkParent()...)
	}
	return found
}

type reporter func(format string, args ...any)

func (s *Statement) checkSums(report reporter, latest int64) {
	var balance int64
	for _, g := range s.Credits.Grants {
		balance += g.Remaining
		if g.Amount != g.Remaining+g.Spent+g.Expired+g.Voided || min(g.Remaining, g.Spent, g.Expired, g.Voided) < 0 {
			report("the grant %+v doesn't add up", g)
		}
		if g.Expired > 0 && (g.ExpiresAt == nil || g.ExpiresAt.UnixNano() > latest) {
			report("the grant %+v has expired too early", g)
		}
	}
	if balance != s.Credits.Balance {
		report("the balance is %d, but %d remain of the grants", s.Credits.Balance, balance)
	}
}

// checkGrants compares the grants with the requests that add and void them.
func (s *Statement) checkGrants(report reporter, ops []*Op) {
	type name struct{ key, id string }
	listed, asked, confirmed := map[name]api.Grant{}, map[name][]*Op{}, map[name]bool{}
	for _, g := range s.Credits.Grants {
		if _, twice := listed[name{g.Key, g.ID}]; twice {
			report("the grant %+v is listed twice", g)
		}
		listed[name{g.Key, g.ID}] = g
	}
	for _, op := range ops {
		if op.Grant == nil || op.Policy != s.Policy || op.Outcome == NotApplied || op.Call > s.Return {
			continue
		}
		n := name{op.Key, op.Grant.ID}
		asked[n] = append(asked[n], op)
		switch g, adds := listed[n], op.Kind == wire.AddCredits; {
		case op.Outcome != Done || op.Return > s.Call:
		case adds && g.Amount != op.Grant.Amount, !adds && (g.Amount == 0 || g.Remaining > 0):
			report("%s was confirmed for %+v, but the listing has %+v", op, *op.Grant, g)
		case adds && !op.Answer.Duplicate:
			if confirmed[n] {
				report("the grant %+v was added twice", g)
			}
			confirmed[n] = true
		}
	}
	for n, g := range listed {
		adds := func(op *Op) bool { return op.Kind == wire.AddCredits && op.Grant.Amount == g.Amount }
		voids := func(op *Op) bool { return op.Kind == wire.VoidCredits }
		if !slices.ContainsFunc(asked[n], adds) || g.Voided > 0 && !slices.ContainsFunc(asked[n], voids) {
			report("no request explains the grant %+v", g)
		}
	}
}

// checkSpending compares what callers were served with what the grants have paid and the debt.
func (s *Statement) checkSpending(report reporter, billingChecker *BillingChecker, latest int64) {
	paid, served, stories := s.Credits.Debt, span{}, ""
	for _, g := range s.Credits.Grants {
		paid += g.Spent
	}
	l := &Listing{Call: s.Call, Return: s.Return}
	for _, key := range billingChecker.Keys() {
		served = served.plus(totalOfAny(billingChecker.bills(key, l, latest)))
		stories += "\n  " + key + billingChecker.story(key, l)
	}
	if paid > served.hi || paid < served.lo && s.NoAllowance {
		report("%v tokens were served, but %d are spent or owed%s", served, paid, stories)
	}
}

// checkPayments compares the usage with what the grants have paid.
func (s *Statement) checkPayments(report reporter) {
	spent, fromCredits := map[string]int64{}, map[string]int64{}
	for _, g := range s.Credits.Grants {
		addUnlessZero(spent, g.Key, g.Spent)
	}
	for _, row := range s.Usage {
		addUnlessZero(fromCredits, row.Key, row.FromCredits)
		if row.FromCredits > row.Used {
			report("%q has used %d, but %d from credits", row.Key, row.Used, row.FromCredits)
		}
	}
	if !maps.Equal(spent, fromCredits) {
		report("from_credits is %v, but the grants have spent %v", fromCredits, spent)
	}
	s.checkParts(report)
}

// checkParts checks how the rows say that their tokens were paid.
func (s *Statement) checkParts(report reporter) {
	var owed span
	for _, row := range s.Usage {
		if s.predates(&row) {
			unpaid := exactly(row.Used - row.FromCredits)
			if !s.NoAllowance {
				unpaid = unpaid.orNothing()
			}
			owed = owed.plus(unpaid)
			continue
		}
		owed = owed.plus(exactly(row.Owed))
		if !addsUp(&row) {
			report("%q has a row whose parts don't add up: %s", row.Key, parts(&row))
		}
		if s.NoAllowance && row.Included > 0 {
			report("%q has no allowance, but %s", row.Key, parts(&row))
		}
		if s.NoOverage && row.Overage > 0 {
			report("%q was always enforced, but %s", row.Key, parts(&row))
		}
	}
	if !owed.has(s.Credits.Debt) {
		report("the rows owe %v, but the debt is %d", owed, s.Credits.Debt)
	}
}

// checkParent checks that in each window, an organization has used as much as its users.
func (s *Statement) checkParent() (found Violations) {
	byTag := func(rows []api.Usage) map[string]int64 {
		used := map[string]int64{}
		for _, row := range rows {
			addUnlessZero(used, api.Tag(row.Key)+" "+clock(row.WindowStart.UnixNano()), row.Used)
		}
		return used
	}
	if users, parents := byTag(s.Usage), byTag(s.ParentUsage); s.HasParent && !maps.Equal(users, parents) {
		found.add(WrongUsage, "the keys of %s have used %v, but their organizations %v", s.Policy, users, parents)
	}
	return found
}

func addUnlessZero(sums map[string]int64, key string, tokens int64) {
	if tokens != 0 {
		sums[key] += tokens
	}
}
