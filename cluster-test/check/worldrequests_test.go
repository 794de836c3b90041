package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// callerHold is a hold of a caller.
type callerHold struct {
	kind        OpKind
	policy, key string
	id          [16]byte
	granted     int64
}

// sentBatch is a batch that is not in the log yet.
type sentBatch struct {
	shard  *worldShard
	batch  wire.Batch
	sets   []*policy.Set
	ops    []int // in the history
	copies int   // times that it will be in the log; all but the last answer are lost
	twice  bool  // it is already in the log
	heard  bool  // the last answer arrives
}

// sendRequest sends a request from an idle client.
func (w *world) sendRequest() {
	client := w.rnd.IntN(len(w.busy))
	if w.busy[client] > w.now {
		return
	}
	view := w.views[len(w.views)-1]
	if w.chance(5) { // a router that is behind
		view = w.views[max(0, len(w.views)-1-w.rnd.IntN(3))]
	}
	tag := fmt.Sprint("{", w.rnd.IntN(w.tags), "}")
	if w.chance(3) {
		w.peekStale(client, tag)
		return
	}
	b := &sentBatch{shard: w.groups[view.Route(api.Slot(tag))-1], copies: 1, heard: true}
	n, atomic := 1, w.chance(10)
	if atomic {
		n = 2 + w.rnd.IntN(3)
		w.batches++
		b.batch.Atomic = true
	}
	hasTag := func(l callerHold) bool { return strings.HasPrefix(l.key, tag) }
	if at := slices.IndexFunc(w.leases, hasTag); at >= 0 && !atomic && w.chance(50) {
		w.addLeaseEnd(b, client, w.leases[at])
		w.leases = slices.Delete(w.leases, at, at+1)
	} else if at := slices.IndexFunc(w.holds, hasTag); at >= 0 && !atomic && (w.chance(40) || w.holding && len(w.holds) > 3) {
		w.addHoldOp(b, client, w.holds[at])
		if w.chance(60) { // otherwise, try to end it again later
			w.holds = slices.Delete(w.holds, at, at+1)
		}
	} else {
		for range n {
			w.addOp(b, view, client, tag, atomic)
		}
	}
	if len(b.ops) == 0 {
		return
	}
	first := &w.h.Ops[b.ops[0]]
	safe := first.RequestID != "" || first.actsOnHold() && first.Policy != "" || first.Kind == Reserve || first.Kind == Acquire
	if !atomic && first.RequestID == "" && client < 6 && !slices.Contains([]OpKind{Peek, Refund, Reset}, first.Kind) {
		// through the Go client
		at := client*100 + int(b.shard.id)
		if w.session[at] == nil || w.chance(2) {
			w.session[at] = &wire.Session{ID: [16]byte{byte(w.rnd.Uint32()), byte(at), byte(w.rnd.Uint32()), byte(w.rnd.Uint32())}}
		}
		w.session[at].Acked = w.session[at].Seq
		w.session[at].Seq++
		b.batch.Session = *w.session[at]
		safe = true
	}
	w.busy[client] = Forever
	switch n := w.rnd.IntN(100); {
	case n < 4:
		w.failBatch(b, NotApplied, api.NoLeader)
		return
	case n < 7:
		w.failBatch(b, Unknown, api.OutcomeUnknown)
		return
	case n < 12:
		b.heard = false
	case n < 25 && safe:
		b.copies = 2 + w.rnd.IntN(2)
	}
	w.pending = append(w.pending, b)
}

// addOp adds an operation to a batch.
func (w *world) addOp(b *sentBatch, view *catalogfsm.View, client int, tag string, atomic bool) {
	names := []string{"api", "two", "slow"}
	op := Op{
		Client: client, Call: w.now, Kind: Take, Policy: names[w.rnd.IntN(3)],
		Key: fmt.Sprint(tag, w.rnd.IntN(3)), Cost: 1 + w.rnd.Int64N(4),
	}
	if atomic {
		op.Atomic = w.batches
	} else {
		w.chooseKind(&op)
	}
	withID := w.chance(25)
	if atomic && b.batch.N > 0 { // all of them or none, or the batch could not be sent again
		withID = w.h.Ops[b.ops[0]].RequestID != ""
	}
	if withID && (op.Kind == Take || op.Kind == Refund || op.Kind == Reserve || op.Kind == Acquire) {
		w.ids++
		op.RequestID = fmt.Sprint("id", w.ids)
		if !atomic && w.chance(10) { // another client sends the same request with the same id
			for i := len(w.h.Ops) - 1; i >= max(0, len(w.h.Ops)-40); i-- {
				if o := &w.h.Ops[i]; o.RequestID != "" && o.Atomic == 0 && view.Route(api.Slot(o.Key)) == b.shard.id {
					op.Kind, op.Policy, op.Key, op.Cost = o.Kind, o.Policy, o.Key, o.Cost
					op.RequestID, op.CancelOnExpiry = o.RequestID, o.CancelOnExpiry
					break
				}
			}
		}
	}
	set, ok := view.Policy(op.Policy)
	if !ok {
		if atomic {
			return
		}
		set = policy.Unknown(op.Policy)
	}
	if set.Overrides != nil {
		if o := set.Overrides.Override(op.Key); o != nil {
			set = o
		}
	}
	at := slices.Index(b.sets, set)
	if at < 0 {
		at = len(b.sets)
		b.batch.Policies = append(b.batch.Policies, wire.PolicyRef{Name: op.Policy})
		b.sets = append(b.sets, set)
	}
	var most int64 // how long it may wait
	if w.windows && op.Kind == Take && w.chance(30) {
		most = w.rnd.Int64N(10_000)
		op.Overdraw = most%4 == 0 && op.Atomic == 0 && op.RequestID == ""
		if op.Overdraw {
			most = 0
		}
		op.MaxWaitMS = most
	}
	o := wire.Op{
		Kind: wire.Kind(slices.Index(kinds[:], op.Kind)), Policy: at, Cost: op.Cost,
		Key: op.Key, RequestID: op.RequestID, MaxWaitMS: most, Overdraw: op.Overdraw,
	}
	if op.makesHold() {
		o.Hold = w.newHold(&op)
	}
	if op.Kind == Sync {
		o.Instance = uint64(client)
	}
	b.batch.Add(o)
	b.ops = append(b.ops, len(w.h.Ops))
	w.h.Ops = append(w.h.Ops, op)
}

// chooseKind turns a take into a random operation.
func (w *world) chooseKind(op *Op) {
	switch n := w.rnd.IntN(100); {
	case n < 15:
		op.Kind, op.Cost = Peek, 0
	case n < 25:
		op.Kind = Refund
	case n < 28:
		op.Kind, op.Cost = Reset, 0
	case w.strict:
	case n < 38 || w.holding && n < 55:
		op.Kind = Reserve
		op.CancelOnExpiry = w.chance(50)
	case n < 45 || w.holding:
		op.Kind, op.Policy = Acquire, []string{"jobs", "one"}[w.rnd.IntN(2)]
	case n < 58:
		op.Kind, op.Need = Lease, 1+w.rnd.Int64N(op.Cost)
	case n < 63:
		op.Kind = Sync
		op.Cost--
	}
	if !w.strict && w.chance(5) {
		op.Policy = []string{"jobs", "one"}[w.rnd.IntN(2)]
	}
	if w.chance(2) && op.Kind != Lease {
		op.Cost *= 5
	}
}

// newHold chooses the id and the TTL of the hold that op makes.
func (w *world) newHold(op *Op) *wire.Hold {
	w.last++
	serial := [14]byte{byte(w.last), byte(w.last >> 8), byte(w.last >> 16), 1}
	h := &wire.Hold{ID: wire.NewHoldID(op.Key, serial), TTLMS: 1 + w.rnd.Int64N(3000), Need: op.Need, CancelOnExpiry: op.CancelOnExpiry}
	h.NoPermit = true
	if op.Kind == Lease {
		op.Hold = h.ID[:]
		return h
	}
	op.TTLMS = h.TTLMS
	if w.chance(10) { // the default
		op.TTLMS, h.TTLMS = 0, 30_000
	}
	if len(w.holds) > 0 && w.chance(5) { // an id that was used
		used := w.holds[w.rnd.IntN(len(w.holds))].id
		h.ID = wire.NewHoldID(op.Key, [14]byte(used[2:]))
	}
	if w.chance(50) { // the caller chose the id
		op.Hold = h.ID[:]
	}
	return h
}

// addHoldOp adds an operation on a hold to a batch. Sometimes it doesn't fit the hold, or the hold has ended.
func (w *world) addHoldOp(b *sentBatch, client int, l callerHold) {
	op := Op{
		Client: client, Call: w.now, Kind: Commit, Policy: l.policy,
		Key: l.key, Cost: w.rnd.Int64N(2*l.granted + 2), Hold: l.id[:],
	}
	switch w.rnd.IntN(3) {
	case 0:
		op.Kind, op.Cost = Cancel, 0
	case 1:
		op.Cost = l.granted
		if w.chance(40) { // possibly more than the bucket may owe
			op.Cost *= 10
		}
	}
	if (l.kind == Acquire) != w.chance(5) {
		op.Kind, op.Cost = Release, 0
		if w.chance(50) {
			op.Kind, op.TTLMS = Renew, 1+w.rnd.Int64N(3000)
		}
	}
	if w.chance(3) { // an unknown hold
		id := wire.NewHoldID(l.key, [14]byte{byte(w.rnd.Uint32()), 2})
		op.Hold, op.Policy, op.Key = id[:], "", ""
	}
	b.batch.Add(wire.Op{
		Kind: wire.Kind(slices.Index(kinds[:], op.Kind)), Cost: op.Cost, Hold: &wire.Hold{ID: [16]byte(op.Hold), TTLMS: op.TTLMS},
	})
	b.ops = append(b.ops, len(w.h.Ops))
	w.h.Ops = append(w.h.Ops, op)
}

// addLeaseEnd adds the end of a lease to a batch.
func (w *world) addLeaseEnd(b *sentBatch, client int, l callerHold) {
	op := Op{
		Client: client, Call: w.now, Kind: Commit, Policy: l.policy,
		Key: l.key, Cost: w.rnd.Int64N(l.granted + 1), Hold: l.id[:],
	}
	switch w.rnd.IntN(5) {
	case 0:
		op.Kind, op.Cost = Cancel, 0
	case 1:
		op.Cost = 2 * l.granted
	}
	b.batch.Add(wire.Op{Kind: wire.Kind(slices.Index(kinds[:], op.Kind)), Cost: op.Cost, Hold: &wire.Hold{ID: l.id}})
	b.ops = append(b.ops, len(w.h.Ops))
	w.h.Ops = append(w.h.Ops, op)
}

// peekStale peeks without the log, if the machine can.
func (w *world) peekStale(client int, tag string) {
	view := w.views[len(w.views)-1]
	s := w.groups[view.Route(api.Slot(tag))-1]
	m, ok := s.machine.(correctMachine)
	set, known := view.Policy("two")
	if !ok || !known {
		return
	}
	w.h.Ops = append(w.h.Ops, Op{Client: client, Call: w.now, Kind: Peek, Policy: "two", Key: tag + "0", Stale: true})
	b := &sentBatch{ops: []int{len(w.h.Ops) - 1}}
	w.answer(b, m.StalePeek(wire.Op{Kind: wire.Peek, Key: tag + "0"}, set))
}

// failBatch ends a batch without an answer.
func (w *world) failBatch(b *sentBatch, o Outcome, code api.Code) {
	back := w.now + w.rnd.Int64N(5e6)
	for _, at := range b.ops {
		op := &w.h.Ops[at]
		op.Outcome, op.Code, op.Return = o, code, back
		if o == Unknown {
			op.Return = Forever
		}
		w.busy[op.Client] = back + 1
	}
}
