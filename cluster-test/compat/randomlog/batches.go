package randomlog

import (
	"slices"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	keptCharges = 16
	keptHolds   = 8
)

// callers has what the callers of a log remember.
type callers struct {
	keys      []string
	lastEntry []byte
	lastID    int       // for requests and holds
	sequences [4]uint64 // the last number of each session

	batches   []*batch  // to send again
	retryable []request // they have request ids or create holds
	charges   []request // takes that may be refunded, each with the receipt that it got
	leases    []request // likewise, for syncs
	holds     []request // that have created a hold
}

// request is an operation, or one for each budget.
type request []operation

type operation struct {
	wire.Op
	target
	set *policy.Set // nil if it acts on a hold
}

type batch struct {
	wire.Batch
	sets     []*policy.Set
	requests []request
}

func (b *batch) add(r request) {
	for _, op := range r {
		if op.set != nil {
			if !slices.Contains(b.sets, op.set) {
				b.sets = append(b.sets, op.set)
			}
			op.PolicyIndex = slices.Index(b.sets, op.set)
		}
		b.Add(op.Op)
	}
	b.requests = append(b.requests, r)
}

func (g *generator) sendOperations(s *shard) {
	var batches []*batch
	for range pick(g, 1, 1, 1, 2, 3) {
		batches = append(batches, g.nextBatch(s))
	}
	g.send(s, batches...)
}

// send puts some batches into one entry.
func (g *generator) send(s *shard, batches ...*batch) {
	var w fsm.EntryWriter
	for _, b := range batches {
		w.Add(&b.Batch, b.sets)
	}
	timestamp := g.timestamp(s)
	if g.uses(lateTimestamps) {
		timestamp -= min(timestamp, uint64(g.unit))
	}
	for i, reply := range named(script.Reply, g.apply(s, w.Seal(timestamp))) {
		g.learn(batches[i], reply.Data)
	}
}

func (g *generator) nextBatch(s *shard) *batch {
	if len(g.batches) > 0 && g.uses(retries) {
		again := *pick(g, g.batches...)
		again.Recall = g.uses(recalls)
		return &again
	}
	b := new(batch)
	b.CallerID = pick[uint64](g, 0, 1, 1, 1, 1, 1, 2)
	b.Atomic = g.uses(atomicBatches) && suits(wire.Take, g.targetFor(s, wire.Take).limits())
	if g.uses(sessions) {
		b.Session = g.nextSession()
	}
	requests := pick(g, 1, 1, 2, 2, 3, 5)
	if g.uses(longBatches) && (!b.Atomic || g.oneIn(4)) {
		requests = 40 // more than a machine decodes at a time
	}
	allHaveIDs := b.Atomic && g.uses(requestIDs)
	for range requests {
		r := g.nextRequest(s, b.Atomic)
		if allHaveIDs && r[0].RequestID == "" && r[0].set != nil {
			id := g.requestID()
			r = r.with(func(op *operation) { op.RequestID = id })
		}
		if !b.Atomic && g.uses(skips) {
			r = r.with(func(op *operation) { op.Skipped = true })
		}
		b.add(r)
	}
	if b.Session.Seq != 0 || allHaveIDs {
		g.batches = remember(g.batches, b, 6)
	}
	return b
}

func (g *generator) nextSession() (s wire.Session) {
	i := g.IntN(len(g.sequences))
	copy(s.ID[:], []string{"one", "two", "three", wire.NodeSession}[i])
	g.sequences[i]++
	s.Seq = g.sequences[i]
	s.Acked = s.Seq - min(s.Seq, pick[uint64](g, 1, 2, 5))
	return s
}

// learn remembers the holds and receipts in a reply.
func (g *generator) learn(b *batch, encoded []byte) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return
	}
	for _, r := range b.requests {
		var result wire.Result
		answered := r.with(func(op *operation) {
			_, _ = reply.Next(&result) // the comparison shows if a reply is malformed
			op.Receipt = result.Receipt
		})
		if result.Status != wire.StatusError {
			g.learnFrom(answered, &result)
		}
	}
}

// learnFrom gets a request whose operations have the receipts of their results, and the last of these results.
func (g *generator) learnFrom(r request, result *wire.Result) {
	op := r[0]
	switch {
	case op.Kind == wire.Lease && result.Status == wire.StatusLeased:
		g.holds = remember(g.holds, r, keptHolds)
		g.leases = remember(g.leases, r, keptHolds)
		g.spendFromMemory(op, wire.FromLease)
	case op.Kind.MakesHold() && result.Status == wire.StatusHeld:
		g.holds = remember(g.holds, r, keptHolds)
	case op.Kind == wire.Sync && op.SpentAt != 0:
		g.spendFromMemory(op, wire.FromSoft)
	case op.Kind == wire.Take && result.Status == wire.StatusAllowed:
		g.charges = remember(g.charges, r, keptCharges)
	case op.Kind == wire.CommitHold && result.Receipt != "":
		op.Op = wire.Op{Key: op.key, Cost: max(1, op.Cost), Receipt: op.Receipt}
		g.refreshLimits(&op)
		g.charges = remember(g.charges, request{op}, keptCharges)
	case op.set != nil && result.Receipt != "" && g.oneIn(2): // an overdraw, or a receipt for nothing
		g.charges = remember(g.charges, r, keptCharges)
	}
}

// with returns a copy of r in which change has edited each operation.
func (r request) with(change func(*operation)) request {
	r = slices.Clone(r)
	for i := range r {
		change(&r[i])
	}
	return r
}
