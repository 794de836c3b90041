//go:build soak

package oracle_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// TestTheOracleAgrees in package fsm shows that the oracle accepts right replies. These tests show that it rejects
// wrong ones.

// rig has a state machine and its oracle.
type rig struct {
	t       *testing.T
	machine *fsm.Machine
	model   *oracle.Shard
	index   uint64
}

func newRig(t *testing.T) *rig {
	model := oracle.NewShard(1)
	r := &rig{t: t, machine: fsm.New(1, fsm.Options{Observer: model}), model: model}
	slots := api.EvenSlotMap(1)
	entry := fsm.EncodeSlots(0, slots.Version, slots.Ranges)
	_, err := r.apply(entry, entry)
	testutil.Must(t, err)
	return r
}

// apply shows one entry to the oracle, together with the machine's replies to another one.
func (r *rig) apply(logged, applied []byte) ([]*oracle.Place, error) {
	r.index++
	a, err := r.machine.Apply(r.index, applied)
	testutil.Must(r.t, err)
	return r.model.Apply(r.index, logged, a.Replies)
}

// tenTokens is a bucket of 10 tokens that gets one per second.
var tenTokens = policy.NewSet(wire.LimitSet{
	Policy: "p", Revision: 1, Limits: []wire.Limit{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 10}},
})

// takes is an entry with two takes from tenTokens.
type takes struct {
	timestamp uint64
	batch     wire.Batch
	op        wire.Op
}

func (e takes) encode() []byte {
	e.batch.Add(e.op)
	e.op.RequestID = ""
	e.batch.Add(e.op)
	var w fsm.EntryWriter
	w.Add(&e.batch, []*policy.Set{tenTokens})
	return w.Seal(e.timestamp)
}

// The same entry is logged twice, but the machine gets a changed one the second time.
func TestWrongRepliesAreRejected(t *testing.T) {
	take := wire.Op{Kind: wire.Take, Key: "k", Cost: 3}
	withID := wire.Op{Kind: wire.Take, Key: "k", Cost: 3, RequestID: "id"}
	session := wire.Session{ID: [16]byte{1}, Seq: 1}
	plainBatch := func(e *takes) { e.batch = wire.Batch{} }
	for _, test := range []struct {
		bug    string
		entry  takes
		change func(*takes)
	}{
		{"charges too little", takes{op: take}, func(e *takes) { e.op.Cost-- }},
		{"uses another bucket", takes{op: take}, func(e *takes) { e.op.Key = "other" }},
		{"refills too early", takes{op: take}, func(e *takes) { e.timestamp++ }},
		{"fails", takes{op: take}, func(e *takes) { e.op.Cost = 11 }},
		{"ignores request ids", takes{op: withID}, func(e *takes) { e.op = take }},
		{"ignores sessions", takes{op: take, batch: wire.Batch{Session: session}}, plainBatch},
		{"splits an atomic batch", takes{op: take, batch: wire.Batch{Atomic: true}}, plainBatch},
	} {
		t.Run(test.bug, func(t *testing.T) {
			r, logged := newRig(t), test.entry.encode()
			_, err := r.apply(logged, logged)
			testutil.Must(t, err)
			test.change(&test.entry)
			if _, err := r.apply(logged, test.entry.encode()); err == nil {
				t.Error("the oracle accepts the replies")
			}
		})
	}
}

func TestAWrongSweepIsRejected(t *testing.T) {
	entry := takes{op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}}.encode()
	for _, test := range []struct {
		bucket    string
		key       string
		timestamp uint64
		ok        bool
	}{
		{"is full again", "k", 2e9, true},
		{"is not full yet", "k", 2e9 - 1, false},
		{"does not exist", "other", 2e9, false},
	} {
		r := newRig(t)
		_, err := r.apply(entry, entry)
		testutil.Must(t, err)
		r.model.Swept(tenTokens.Encoded, test.key)
		_, err = r.model.Apply(r.index+1, fsm.EncodeTick(test.timestamp), nil)
		testutil.Equal(t, "the oracle lets the sweep delete a bucket that "+test.bucket, err == nil, test.ok)
	}
}

// The log allows plenty of memory, but the machine has none.
func TestANeedlessOverflowIsRejected(t *testing.T) {
	r := newRig(t)
	_, err := r.apply(fsm.EncodeMemoryLimit(0, 1<<20), fsm.EncodeMemoryLimit(0, 1))
	testutil.Must(t, err)
	entry := takes{op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}}.encode()
	if _, err := r.apply(entry, entry); err == nil {
		t.Error("the oracle accepts the replies")
	}
}

// Random logs don't reach this limit.
func TestASessionKeepsALimitedNumberOfReplies(t *testing.T) {
	r := newRig(t)
	const most = 1024
	for seq := uint64(1); seq <= most+1; seq++ {
		session := wire.Session{ID: [16]byte{1}, Seq: seq}
		entry := takes{batch: wire.Batch{Session: session}, op: wire.Op{Kind: wire.Take, Key: "k", Cost: 1}}.encode()
		places, err := r.apply(entry, entry)
		testutil.Must(t, err)
		testutil.Equal(t, fmt.Sprint("batch ", seq, " is rejected"), places[0].Code == api.TooManyRequests, seq > most)
	}
}
