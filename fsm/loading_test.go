package fsm

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/hashindex"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// The work for a record has a bound that depends neither on the number of keys nor on the rows of each.
func TestLoadingIsLinear(t *testing.T) {
	for _, size := range []struct{ keys, rows int }{{300, 2}, {3000, 2}, {30, 300}} {
		t.Run(fmt.Sprintf("%d keys with %d rows", size.keys, size.rows), func(t *testing.T) {
			m := cloneMachine(t, machineWithOneStripe(t, size.keys, size.rows))
			records := size.keys * (1 + size.rows)
			wantLinear := func(what string, m *Machine) {
				t.Helper()
				testutil.Between(t, "records after "+what, m.store.Len()+m.ledger.Len(), records, records)
				testutil.Between(t, "probes for "+what, probesOf(m), 0, 5*records)
			}
			wantLinear("a start", m)

			restored, chunks, routes := newRig(t), 0, must(api.EvenSlotMap(1).Table())
			restored.apply(EncodeRestoreChunk(0, 1, 0, nil))
			testutil.Must(t, m.Split(routes, func(_ uint32, chunk []byte) error {
				chunks++
				restored.apply(EncodeRestoreChunk(0, 1, chunks, chunk))
				return nil
			}))
			restored.apply(EncodeRestoreEnd(0, 1, true))
			wantLinear("a restore", restored.m)

			heirs := &backupHeirs{from: &m.state, send: func(uint32, []byte) error { return nil }}
			first := heirs.newChunk()
			heirs.chunks = []chunk{testShard: first}
			testutil.Must(t, m.divide(routes, heirs))
			testutil.Between(t, "probes for a chunk", probesOf(first.Machine), 0, 0)

			child := m.fork(&Fork{Version: 2, Child: 9, To: api.Slots - 1})
			wantLinear("a split", child)
		})
	}
}

// A restore of an old backup drops nearly all records, in the order of their hashes.
func TestDroppingAllRecordsIsLinear(t *testing.T) {
	const keys = 3000
	m := cloneMachine(t, machineWithOneStripe(t, keys, 1))
	testutil.Must(t, m.PassTime(nil, m.store.Now().Wall+10*day))
	testutil.Between(t, "records", m.store.Len()+m.ledger.Len(), 0, 0)
	testutil.Between(t, "probes for each bucket and row", probesOf(m)/(2*keys), 1, 15)
}

// machineWithOneStripe returns a shard whose keys have a request id, a bucket and daily rows. They are all in one
// stripe, which is as full as in a shard with 256 times as many.
func machineWithOneStripe(t *testing.T, keys, rows int) *Machine {
	set := setOf(wire.Limit{Name: "day", Algorithm: wire.FixedWindow, Rate: 9, Burst: 9, PerNS: day, Keep: int64(rows)})
	var names []string
	for i := 0; len(names) < keys; i++ {
		if k := (ledger.Account{Policy: set.Policy}).Key(fmt.Sprint(i)); table.StripeOf(k.Hash) == 0 {
			names = append(names, k.Name)
		}
	}
	r := newRig(t)
	r.apply(EncodeClock(0, zoneRulesFrom.UnixNano()))
	for n := range uint64(rows) {
		var b wire.Batch
		for _, key := range names {
			b.Add(wire.Op{Kind: wire.Take, Key: key, Cost: 1, RequestID: fmt.Sprint(key, "-", n)})
		}
		r.apply(entryOf(n*day, &b, set))
	}
	return r.m
}

// probesOf adds up the work of all indexes of a shard.
func probesOf(m *Machine) (sum int) {
	var visit func(reflect.Value)
	visit = func(v reflect.Value) {
		switch {
		case v.Type() == reflect.TypeFor[hashindex.Index]():
			sum += int(v.FieldByName("probes").Int())
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				visit(v.Field(i))
			}
		case v.Kind() == reflect.Array:
			for i := range v.Len() {
				visit(v.Index(i))
			}
		}
	}
	for _, part := range []any{m.store, m.ledger, m.decider.RequestIDs} {
		visit(reflect.ValueOf(part).Elem())
	}
	return sum
}
