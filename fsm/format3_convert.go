package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
)

// moveToLedger converts the hidden buckets of formats 1 to 3, when the shard enters format 4 or restores an older
// backup. It needs no room, because nothing may be lost.
func (st *state) moveToLedger() {
	hasHidden := slices.ContainsFunc(st.sets.byID, func(s *limitSet) bool {
		if s == nil {
			return false
		}
		_, hidden := st.hiddenAccount(s)
		return hidden
	})
	if !hasHidden {
		return
	}
	var b bucket
	st.table.Sweep(0, st.table.Len()+1, func(rec table.Record) bool {
		s := st.sets.get(rec.SetID())
		if s == nil {
			return false
		}
		account, hidden := st.hiddenAccount(s)
		if !hidden {
			return false
		}
		if b.key = rec.Key(); b.unpack(rec, &st.sets, st.stamp) == Intact {
			st.convert(account, &b)
		}
		st.releaseRecord(rec, false)
		return true
	})
}

// convert adds the record that a hidden bucket stands for to the ledger.
func (st *state) convert(account ledger.Account, b *bucket) {
	now := st.moment()
	switch t := b.set.tally; {
	case t != nil:
		row := ledger.Row{
			Account: account, Key: b.key, Meter: t.limitName, Used: b.levels[0].Tokens, Limit: t.limit,
			Window: ledger.Window{Start: t.start, End: t.end, NextEnd: t.nextEnd, Until: t.until},
			Mark:   ledger.Mark{Number: 1},
		}
		if isOverflowKey(b.key) {
			row.Key = ""
		}
		if row.Until > max(0, now.Wall) {
			st.ledger.AddRow(row)
		}
	case b.set.owner != "":
		if block := b.asBlock(now); block.Remembered > 0 {
			st.ledger.SetBlock(account.Key(b.key), now.Stamp, block)
		}
	default:
		_, limit, _ := strings.Cut(b.set.policyName, warningMark)
		w := ledger.Warning{Per: int64(b.set.limits[0].Per)}
		var burst int64
		_, _ = fmt.Sscanf(limit, "%s %d", &w.Limit, &burst) // if it fails, the warning matches no limit
		// A limit that was edited has a warning for each size. The largest counts, in whatever order they come.
		if b.advance(now); !b.allows(uniformPrice(1)) && burst > st.ledger.WarnedTotal(account.Key(b.key), w) {
			st.ledger.SetWarned(account.Key(b.key), w, burst, now.Stamp, quietAfter(&b.set.limits[0], now, b.untilFresh(0)))
		}
	}
}
