package invariants

import (
	"flag"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var seeds = flag.Uint64("seeds", testutil.SoakRounds(2, 20), "`number` of random sequences; each uses the next seed")

const stepsPerSeed = 150

type invariant string

const (
	rowInvariant    invariant = "the parts of a row add up"
	walletInvariant invariant = "the rows equal what the grants have spent, and the debt"
	paidInvariant   invariant = "an enforced limit with credits makes no overage"
	toldInvariant   invariant = "the rows equal what callers were told"
	madeUpInvariant invariant = "a made-up receipt changes no finished bill"
	partsInvariant  invariant = "a refund in parts equals one at once"
	repeatInvariant invariant = "repeating a refund changes nothing"
	budgetInvariant invariant = "one more budget with room changes nothing"
	actionInvariant invariant = "an action that comes and goes changes nothing"
	banInvariant    invariant = "everything but a sale works under a ban as without one"
	traceInvariant  invariant = "what was never served leaves no trace"
	commitInvariant invariant = "a reservation and its commit equal one take"
	servedInvariant invariant = "a banned key is never served"
)

// twins are the invariants that compare two runs with the same seed.
var twins = map[invariant]variant{
	partsInvariant:  {refundsInParts: true},
	repeatInvariant: {refundsTwice: true},
	budgetInvariant: {addsBudget: true},
	actionInvariant: {addsActions: true},
	commitInvariant: {reservesFirst: true},
	banInvariant:    {worksUnderBans: true},
}

func TestTheInvariantsHold(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			format := [...]uint8{header.Newest, 10}[seed%2] // only format 10 can write whole lists
			for invariant, violation := range violations(t, format, seed, twins) {
				t.Errorf("with TEST_SEED=%d, this law is broken: %s\n%s", seed, invariant, violation)
			}
		})
	}
}

// violations returns the first violation of each invariant for a seed.
func violations(t *testing.T, format uint8, seed uint64, twins map[invariant]variant) map[invariant]string {
	plain := newSeller(t, format, seed, variant{})
	for range stepsPerSeed {
		plain.stepAndCheck()
	}
	found := maps.Clone(plain.violations)
	for invariant, v := range twins {
		twin := newSeller(t, format, seed, v)
		for i := range stepsPerSeed {
			if twin.stepAndCheck(); twin.log[i] != plain.log[i] {
				found[invariant] = fmt.Sprintf("%s\nbut the last step should be:\n%s", strings.Join(twin.log, "\n"), plain.log[i])
				break
			}
		}
		if violation := twin.violations[servedInvariant]; violation != "" {
			found[servedInvariant] = violation
		}
	}
	return found
}

func (s *seller) violate(l invariant, format string, args ...any) {
	if s.violations[l] == "" {
		s.violations[l] = fmt.Sprintf("%s\n%s\n%s", strings.Join(s.log, "\n"), s.line, fmt.Sprintf(format, args...))
	}
}

// stepAndCheck makes one step, checks the accounts, and logs those that have changed.
func (s *seller) stepAndCheck() {
	s.line = fmt.Sprint(len(s.log), ": ")
	s.step()
	for _, c := range s.customers {
		rows, wallet := c.rows(), api.CreditList{}
		if c.product.credits {
			wallet = c.credits()
		}
		if books := describe(rows, wallet); books != c.books {
			s.line += fmt.Sprintf("\n      %s %s", c, books)
			c.books = books
		}
		s.checkSums(c, rows, wallet)
		s.checkTold(c, rows)
	}
	s.log = append(s.log, s.line)
}

// describe returns a text such as "{0 130 100 30 0 0} debt 0, grants 20/30": the rows, and what remains and is spent of each grant.
func describe(rows []row, wallet api.CreditList) string {
	text := fmt.Sprintf("%v debt %d, grants", rows, wallet.Debt)
	for _, g := range wallet.Grants {
		text += fmt.Sprintf(" %d/%d", g.Remaining, g.Spent)
	}
	return text
}

func (s *seller) checkSums(c *customer, rows []row, wallet api.CreditList) {
	var all row
	for _, r := range rows {
		if r.used != r.parts() || min(r.included, r.credits, r.owed, r.overage) < 0 {
			s.violate(rowInvariant, "%s has the row %+v", c, r)
		}
		all.credits, all.owed, all.overage = all.credits+r.credits, all.owed+r.owed, all.overage+r.overage
	}
	var spent, remaining int64
	for _, g := range wallet.Grants {
		if g.Amount != g.Remaining+g.Spent+g.Expired+g.Voided || min(g.Remaining, g.Spent, g.Expired, g.Voided) < 0 {
			s.violate(walletInvariant, "%s has the grant %+v", c, g)
		}
		spent, remaining = spent+g.Spent, remaining+g.Remaining
	}
	if wallet.Balance != remaining {
		s.violate(walletInvariant, "%s has a balance of %d, but %d remain of its grants", c, wallet.Balance, remaining)
	}
	if c.wasReset || !c.product.credits {
		return
	}
	if all.credits != spent || all.owed != wallet.Debt {
		s.violate(walletInvariant, "the rows of %s have %d from credits and %d owed, but it has spent %d and owes %d",
			c, all.credits, all.owed, spent, wallet.Debt)
	}
	if all.overage > 0 && !c.product.hadOverage {
		s.violate(paidInvariant, "%s has %d overage", c, all.overage)
	}
}

func (s *seller) checkTold(c *customer, rows []row) {
	if c.wasReset || c.hasUnclearWindow {
		return
	}
	used := map[int]int64{}
	for _, r := range rows {
		used[r.window] = r.used
	}
	for w := range windowAt(s.now) + 1 {
		t := c.tallyOf(w)
		if used[w] < t.least || used[w] > t.most {
			s.violate(toldInvariant, "%s has used %d in window %d, but was told %d to %d", c, used[w], w, t.least, t.most)
		}
		t.least, t.most = used[w], used[w]
	}
}
