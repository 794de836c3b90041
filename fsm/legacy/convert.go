package legacy

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// MoveToLedger converts the hidden buckets, when a shard enters format 4 or restores an older backup. It needs no room,
// because nothing may be lost.
func MoveToLedger(st *store.Store, l *ledger.Ledger) {
	isOlder := func(s *bucket.Set) bool { return !formats.Splits.In(s.Format) }
	if st.OverflowBuckets() > 0 && st.Sets.HasAny(isOlder) {
		st.TagsOverflowed = true // those formats don't record whether it happened
	}
	isHidden := func(s *bucket.Set) bool {
		_, hidden := HiddenAccount(st, s)
		return hidden
	}
	if !st.Sets.HasAny(isHidden) {
		return
	}
	var b bucket.Bucket
	st.DeleteAll(store.Buckets, func(s *bucket.Set, rec table.Record) bool {
		account, hidden := HiddenAccount(st, s)
		b.Key = rec.Key()
		if hidden && st.Unpack(&b, rec) == store.Intact {
			convert(l, account, &b, st.Now())
		}
		return hidden
	})
}

// convert adds the record that a hidden bucket stands for to the ledger.
func convert(l *ledger.Ledger, account ledger.Account, b *bucket.Bucket, now algorithm.Moment) {
	switch {
	case b.Set.IsTally:
		convertTally(l, account, b, now)
	case b.Set.Owner != "":
		if block := asBlock(b, now); block.Remembered > 0 {
			l.SetBlock(account.Key(b.Key), now.Timestamp, block)
		}
	default:
		convertWarning(l, account.Key(b.Key), b, now)
	}
}

func convertTally(l *ledger.Ledger, account ledger.Account, b *bucket.Bucket, now algorithm.Moment) {
	t := infoOf(b.Set).tally
	row := ledger.Row{
		Account: account, Key: b.Key, Meter: t.LimitName, Used: b.Levels[0].Tokens, Limit: t.Limit,
		Window: t.Window, Mark: meter.Mark{Number: 1},
	}
	if store.IsOverflowKey(b.Key) {
		row.Key = ""
	}
	if row.Until > max(0, now.Wall) {
		l.AddRow(row)
	}
}

func convertWarning(l *ledger.Ledger, k ledger.Key, b *bucket.Bucket, now algorithm.Moment) {
	_, limit, _ := strings.Cut(b.Set.Policy, warningMark)
	w := ledger.Warning{Per: int64(b.Set.Limits[0].Per)}
	var burst int64
	_, _ = fmt.Sscanf(limit, "%s %d", &w.Limit, &burst) // if it fails, the warning matches no limit
	b.Advance(now)
	// A limit that was edited has a warning for each size. The largest counts, in whatever order they come.
	if hasWarned(b) && burst > l.WarnedTotal(k, w) {
		l.SetWarned(k, w, burst, now.Timestamp, ledger.QuietAfter(&b.Set.Limits[0], now, b.UntilFresh(0)))
	}
}
