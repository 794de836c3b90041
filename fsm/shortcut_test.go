package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// The random log has edits, leases, debts, overflow and other slots. Plain takes on its keys go in between.
func TestTheShortcutChangesNothing(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(4, 8) {
		log := newLogMaker(seed+round, []int{3, 30}[round%2])
		log.large = round%4 == 3
		short, general := newRig(t), newRigWithOptions(t, Options{noShortcut: true})
		var plain *policy.Set
		for i := range 600 {
			if i%20 == 0 {
				info := testSet("p0", log.revision-uint64(log.IntN(2)), 1+log.Int64N(30), second, 1+log.Int64N(300)).LimitSet
				info.MaxKeys = log.Int64N(2) * 10
				plain = policy.NewSet(info)
			}
			if log.IntN(3) > 0 {
				log.sets[0] = plain
			}
			var takes wire.Batch
			for range 1 + log.IntN(70) {
				key := []string{fmt.Sprint("key", log.IntN(log.keys)), "{key1}a", "\x01", "", "a\x00"}[max(0, log.IntN(40)-35)]
				ops := []wire.Op{{Kind: wire.Take, Key: key, Cost: log.Int64N(1 << log.IntN(9)), WantsReceipt: log.IntN(2) == 0}}
				if log.IntN(5) == 0 { // a few have other slots, repeat a key, or are incomplete
					ops = withBudgets(ops[0], key, "{key1}b", fmt.Sprintf("{%s}%c", key, 'a'+log.IntN(5)))[:min(3, 1+log.IntN(30))]
				}
				for _, op := range ops {
					takes.Add(op)
				}
			}
			for _, entry := range [][]byte{log.entry(), entryOf(log.now, &takes, plain, plain, plain)} {
				short.apply(entry)
				if general.apply(entry); !reflect.DeepEqual(short.last, general.last) {
					t.Fatalf("round %d, entry %d: got %+v, want %+v", round, short.index, short.last, general.last)
				}
			}
			if i%50 == 49 && !bytes.Equal(takeSnapshot(t, short.m), takeSnapshot(t, general.m)) {
				t.Fatalf("round %d: the snapshots differ after entry %d", round, short.index)
			}
		}
	}
}
