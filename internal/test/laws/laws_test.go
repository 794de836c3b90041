package laws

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

type law string

const (
	rowLaw    law = "the parts of a row add up"
	walletLaw law = "the rows equal what the grants have spent, and the debt"
	paidLaw   law = "an enforced limit with credits makes no overage"
	toldLaw   law = "the rows equal what callers were told"
	madeUpLaw law = "a made-up receipt changes no finished bill"
	partsLaw  law = "a refund in parts equals one at once"
	repeatLaw law = "repeating a refund changes nothing"
	budgetLaw law = "one more budget with room changes nothing"
	actionLaw law = "an action that comes and goes changes nothing"
	banLaw    law = "everything but a sale works under a ban as without one"
	traceLaw  law = "what was never served leaves no trace"
	commitLaw law = "a reservation and its commit equal one take"
	servedLaw law = "a banned key is never served"
)

// twins are the laws that compare two runs with the same seed.
var twins = map[law]variant{
	partsLaw:  {refundsInParts: true},
	repeatLaw: {refundsTwice: true},
	budgetLaw: {addsBudget: true},
	actionLaw: {addsActions: true},
	commitLaw: {reservesFirst: true},
	banLaw:    {worksUnderBans: true},
}

func TestTheLawsHold(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			for law, violation := range violations(t, header.Newest, seed, twins) {
				t.Errorf("with TEST_SEED=%d, this law is broken: %s\n%s", seed, law, violation)
			}
		})
	}
}

// violations returns the first violation of each law for a seed.
func violations(t *testing.T, format uint8, seed uint64, twins map[law]variant) map[law]string {
	plain := newSeller(t, format, seed, variant{})
	for range stepsPerSeed {
		plain.stepAndCheck()
	}
	found := maps.Clone(plain.violations)
	for law, v := range twins {
		twin := newSeller(t, format, seed, v)
		for i := range stepsPerSeed {
			if twin.stepAndCheck(); twin.log[i] != plain.log[i] {
				found[law] = fmt.Sprintf("%s\nbut the last step should be:\n%s", strings.Join(twin.log, "\n"), plain.log[i])
				break
			}
		}
		if violation := twin.violations[servedLaw]; violation != "" {
			found[servedLaw] = violation
		}
	}
	return found
}

func (s *seller) violate(l law, format string, args ...any) {
	if s.violations[l] == "" {
		s.violations[l] = fmt.Sprintf("%s\n%s\n%s", strings.Join(s.log, "\n"), s.line, fmt.Sprintf(format, args...))
	}
}

// stepAndCheck makes one step, checks the books, and logs those that have changed.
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
			s.violate(rowLaw, "%s has the row %+v", c, r)
		}
		all.credits, all.owed, all.overage = all.credits+r.credits, all.owed+r.owed, all.overage+r.overage
	}
	var spent, remaining int64
	for _, g := range wallet.Grants {
		if g.Amount != g.Remaining+g.Spent+g.Expired+g.Voided || min(g.Remaining, g.Spent, g.Expired, g.Voided) < 0 {
			s.violate(walletLaw, "%s has the grant %+v", c, g)
		}
		spent, remaining = spent+g.Spent, remaining+g.Remaining
	}
	if wallet.Balance != remaining {
		s.violate(walletLaw, "%s has a balance of %d, but %d remain of its grants", c, wallet.Balance, remaining)
	}
	if c.wasReset || !c.product.credits {
		return
	}
	if all.credits != spent || all.owed != wallet.Debt {
		s.violate(walletLaw, "the rows of %s have %d from credits and %d owed, but it has spent %d and owes %d",
			c, all.credits, all.owed, spent, wallet.Debt)
	}
	if all.overage > 0 && !c.product.hadOverage {
		s.violate(paidLaw, "%s has %d overage", c, all.overage)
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
			s.violate(toldLaw, "%s has used %d in window %d, but was told %d to %d", c, used[w], w, t.least, t.most)
		}
		t.least, t.most = used[w], used[w]
	}
}
