package ledger

import (
	"strconv"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Each case posts some tokens, one step after the other: "i5" is included, "c5" paid by a new grant, "d5" a debt and "o5" overage.
// Then it returns tokens of one of those steps.
func TestTheWayBack(t *testing.T) {
	type parts struct{ included, credits, owed, overage int64 }
	for name, c := range map[string]struct {
		steps       string
		step        int // from 0; one after the last is a refund without a receipt
		tokens      int64
		want        parts
		toAllowance int64
	}{
		"overage goes first":                {"i10 c10 d10 o10", 0, 5, parts{10, 10, 10, 5}, 0},
		"then the debt":                     {"i10 c10 d10 o10", 0, 15, parts{10, 10, 5, 0}, 0},
		"then credits":                      {"i10 c10 d10 o10", 0, 25, parts{10, 5, 0, 0}, 0},
		"then the allowance":                {"i10 c10 d10 o10", 0, 35, parts{5, 0, 0, 0}, 5},
		"and nothing below 0":               {"i10 o10", 2, 99, parts{}, 10},
		"after a larger plan":               {"i10 c10 o10 i10", 3, 10, parts{10, 10, 0, 10}, 10},
		"after a top-up":                    {"i10 o10 c10", 2, 10, parts{10, 0, 0, 10}, 0},
		"after overage has ended":           {"i10 o10 d10", 2, 10, parts{10, 0, 0, 10}, 0},
		"without the limit that has a debt": {"i10 d10 i10", 2, 10, parts{10, 0, 10, 0}, 10},
		"later stretches count as well":     {"o10 i10 o10 i10", 1, 15, parts{15, 0, 0, 10}, 5},
		"an earlier one only if need be":    {"o10 i10 o10 i10", 4, 25, parts{5, 0, 0, 10}, 15},
		"credits of its own stretch":        {"c10 i10 c10", 1, 15, parts{5, 10, 0, 0}, 5},
		"the oldest stretches merge":        {"o1 i1 o1 i1 o1 i1 o1 i1", 1, 4, parts{4, 0, 0, 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var l Ledger
			k := Account{Policy: "p"}.Key("k")
			m := meter.New(wire.Meter{Name: "m", PerNS: calendar.Day, Keep: 1, Limit: 10}, 0, calendar.NewZone(nil), header.Newest)
			timeOf := func(step int) int64 { return calendar.Day + int64(step)*1000 }
			steps := strings.Fields(c.steps)
			for i, step := range steps {
				now := timeOf(i)
				tokens, err := strconv.ParseInt(step[1:], 10, 64)
				testutil.Must(t, err)
				p := Posting{At: now, Tokens: tokens, Beyond: tokens, MayOwe: step[0] == 'd', Wallet: l.OpenWallet(k, l.Wallet(k), now)}
				p.Wallet.LearnRows()
				if step[0] == 'i' {
					p.Beyond = 0
				} else if step[0] == 'c' {
					p.Wallet.Add(&wire.Grant{ID: strconv.Itoa(i), Amount: tokens}, now)
				}
				l.Post(k, &m, now, &p)
				l.CloseWallet(p.Wallet)
			}
			now := timeOf(len(steps))
			back := l.Return(k, &m, now, &Refund{At: timeOf(c.step), Tokens: c.tokens})

			v := l.findRow(&k, m.Name, now, 0).values
			got := parts{credits: v[rowFromCredits], overage: v[rowOverage]}
			if w := l.Wallet(k); w != nil {
				got.owed = w.Debt()
			}
			got.included = v[rowUsed] - got.credits - got.owed - got.overage
			testutil.Equal(t, "the row", got, c.want)
			testutil.Equal(t, "what the allowance gets", back.ToOwnAllowance, c.toAllowance)
		})
	}
}
