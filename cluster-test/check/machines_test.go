package check

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// brokenMachine is the store's state machine with a bug.
type brokenMachine struct {
	t       testing.TB
	rnd     *rand.Rand
	inner   *fsm.Machine
	applied int // entries

	// before can apply other entries to inner first. change returns the entry that inner gets. after can change
	// the replies and inner.
	before func(m *brokenMachine, index uint64, entry []byte)
	change func(m *brokenMachine, g *logGroup)
	after  func(m *brokenMachine, entry []byte, replies [][]byte)
	speed  uint64 // of inner's time, if not 0
	jumps  bool   // inner's time jumps as the leader's clock does

	first, jump int64 // the clock's offset at first, and what it has jumped since

	kept *bytes.Buffer // a snapshot that is restored after the current entry
	seen map[string]uint64

	made  map[[16]byte]repayment // the holds given so far
	debts []repayment
}

// repayment returns tokens to the bucket of an operation at a later time, or charges them if negative.
type repayment struct {
	op     *logOp
	tokens int64
	after  uint64
}

func (m *brokenMachine) Apply(index uint64, entry []byte) ([][]byte, error) {
	if m.before != nil {
		m.before(m, index, entry)
	}
	m.applied++
	seen := entry
	if m.change != nil {
		seen = rebuild(m.t, entry, func(g *logGroup) { m.change(m, g) })
	}
	if m.speed > 0 {
		seen = restamp(seen, m.speed*stampOf(entry))
	}
	if m.jumps {
		if d, err := decode(entry, map[string]*limitSet{}); err == nil && d.kind == entryClock {
			m.first = cmp.Or(m.first, d.offset)
			m.jump = max(m.jump, d.offset-m.first)
			seen = restamp(fsm.EncodeTick(0), stampOf(entry))
		}
		seen = restamp(seen, stampOf(entry)+uint64(m.jump))
	}
	a, err := m.inner.Apply(index, seen)
	if err != nil {
		return nil, err
	}
	if m.speed > 0 || m.jumps { // the replies don't show the wrong time
		for _, r := range a.Replies {
			retime(r, stampOf(entry))
		}
	}
	if m.kept != nil {
		err = m.inner.LoadSnapshot(m.kept)
		m.kept = nil
	}
	if m.after != nil {
		m.after(m, entry, a.Replies)
	}
	return a.Replies, err
}

// restarts returns how often the machine was restored.
func (m *brokenMachine) restarts() int { return m.applied / 4 }

// applyUnlogged applies an entry that is not in the log before index.
func (m *brokenMachine) applyUnlogged(index uint64, entry []byte) {
	if _, err := m.inner.Apply(index-1, entry); err != nil {
		m.t.Fatal(err)
	}
}

// snapshot returns the state of inner.
func (m *brokenMachine) snapshot() *bytes.Buffer {
	var b bytes.Buffer
	c := m.inner.Capture()
	defer c.Release()
	if _, err := c.WriteTo(&b); err != nil {
		m.t.Fatal(err)
	}
	return &b
}

// repay makes the repayments that are due.
func (m *brokenMachine) repay(index uint64, entry []byte) {
	var b wire.Batch
	var sets []*policy.Set
	m.debts = slices.DeleteFunc(m.debts, func(d repayment) bool {
		if d.after > stampOf(entry) {
			return false
		}
		op := wire.Op{Kind: wire.Refund, Policy: len(sets), Key: d.op.key, Cost: d.tokens}
		if d.tokens < 0 {
			op.Kind, op.Cost = wire.Sync, -d.tokens
		}
		if d.tokens != 0 {
			b.Add(op)
			sets = append(sets, setOf(d.op.set))
		}
		return true
	})
	if b.N > 0 {
		var e fsm.EntryWriter
		e.Add(&b, sets)
		m.applyUnlogged(index, e.Seal(stampOf(entry)))
	}
}

// eachNewLease calls its function for each new lease of an entry.
func (m *brokenMachine) eachNewLease(entry []byte, replies [][]byte, tell func(op *logOp, granted int64)) {
	m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
		if _, known := m.made[op.hold]; res.Status == wire.StatusLeased && !known {
			m.made[op.hold] = repayment{op, res.Hold.Granted, 0}
			tell(op, res.Hold.Granted)
		}
	})
}

// eachResult calls tell for each result of an entry, except for repeated requests of a session. tell can change the
// result.
func (m *brokenMachine) eachResult(entry []byte, replies [][]byte, tell func(op *logOp, res *wire.Result)) {
	d, err := decode(entry, map[string]*limitSet{})
	if err != nil {
		m.t.Fatal(err)
	}
	if m.made == nil {
		m.made = map[[16]byte]repayment{}
	}
	for i := range d.groups {
		r, err := wire.DecodeReply(replies[i])
		if err != nil {
			m.t.Fatal(err)
		}
		if r.Replayed {
			continue
		}
		var sets [][]byte
		for _, s := range r.Sets {
			sets = append(sets, wire.AppendSetInfo(nil, &s))
		}
		out := wire.BeginReply(nil, r.N, r.Commit)
		var res wire.Result
		for k := range d.groups[i].ops {
			if ok, err := r.Next(&res); !ok || err != nil {
				m.t.Fatal(ok, err)
			}
			tell(&d.groups[i].ops[k], &res)
			out = wire.AppendResult(out, &res)
		}
		replies[i] = wire.FinishReply(out, 0, sets)
	}
}

// recordHolds records the new reservations and permits of an entry.
func (m *brokenMachine) recordHolds(entry []byte, replies [][]byte) {
	m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
		if res.Status == wire.StatusHeld && !res.Duplicate {
			m.made[op.hold] = repayment{op, op.cost, 0}
		}
	})
}

// repaySettled records the new holds of an entry, and calls its function for each settled reservation. The function returns
// how many tokens to return to the bucket.
func (m *brokenMachine) repaySettled(entry []byte, replies [][]byte, back func(op, made *logOp, out *wire.HoldOutcome) int64) {
	m.recordHolds(entry, replies)
	m.eachResult(entry, replies, func(op *logOp, res *wire.Result) {
		made, ok := m.made[op.hold]
		if ok && res.Status == wire.StatusSettled && !res.Duplicate {
			m.debts = append(m.debts, repayment{made.op, back(op, made.op, res.Hold), 0})
		}
	})
}

// eachEndedLease calls its function for each lease that ends in an entry.
func (m *brokenMachine) eachEndedLease(entry []byte, tell func(op, made *logOp, granted int64)) {
	d, err := decode(entry, map[string]*limitSet{})
	if err != nil {
		m.t.Fatal(err)
	}
	for i := range d.groups {
		for k := range d.groups[i].ops {
			op := &d.groups[i].ops[k]
			if l, ok := m.made[op.hold]; ok && op.actsOnHold() && l.tokens > 0 {
				tell(op, l.op, l.tokens)
				m.made[op.hold] = repayment{l.op, 0, 0}
			}
		}
	}
}

func anonymous(g *logGroup) {
	g.seq, g.acked = 0, 0
	for i := range g.ops {
		g.ops[i].requestID = ""
	}
}

// forgetAll returns an entry that resets all buckets of another entry.
func forgetAll(t testing.TB, entry []byte) []byte {
	return rebuild(t, entry, func(g *logGroup) {
		g.atomic = false
		anonymous(g)
		for i := range g.ops {
			g.ops[i].kind, g.ops[i].maxWait, g.ops[i].overdraw = Reset, 0, false
		}
	})
}

// resetRevisedBuckets resets the buckets of a policy with a new revision.
func (m *brokenMachine) resetRevisedBuckets(index uint64, entry []byte) {
	d, err := decode(entry, map[string]*limitSet{})
	if err != nil || d.kind != entryTakes {
		return
	}
	if m.seen == nil {
		m.seen = map[string]uint64{}
	}
	var resets wire.Batch
	var sets []*policy.Set
	for _, g := range d.groups {
		for _, op := range g.ops {
			name := op.set.policy + " " + op.key
			if op.set.refusal == "" && m.seen[name] != 0 && op.set.revision > m.seen[name] {
				resets.Add(wire.Op{Kind: wire.Reset, Policy: len(sets), Key: op.key})
				sets = append(sets, setOf(op.set))
			}
			m.seen[name] = max(m.seen[name], op.set.revision)
		}
	}
	if resets.N > 0 {
		var e fsm.EntryWriter
		e.Add(&resets, sets)
		m.applyUnlogged(index, e.Seal(d.stamp))
	}
}

// admitAll changes every denial in the answers to an allowed take.
func (m *brokenMachine) admitAll(entry []byte, replies [][]byte) {
	m.eachResult(entry, replies, func(_ *logOp, res *wire.Result) {
		if res.Status == wire.StatusDenied {
			res.Status = wire.StatusAllowed
		}
	})
}

// anySet returns limits for entries that need some.
var anySet = one(1, 1, time.Second, 1)

func setOf(s *limitSet) *policy.Set {
	info := wire.SetInfo{Policy: s.policy, Revision: s.revision}
	if s.leaseTTL > 0 {
		info.Mode, info.LeaseTTLMS = wire.ModeLeased, s.leaseTTL
	}
	switch {
	case s.shadow:
		info.Enforcement = wire.Shadow
	case s.off:
		info.Enforcement = wire.Off
	}
	for _, l := range s.limits {
		info.Limits = append(info.Limits, wire.LimitInfo{Name: l.name, Algorithm: l.algorithm, Rate: l.rate, PerNS: l.per, Burst: l.burst})
		if l.zone != nil {
			info.Zone = l.zone
		}
	}
	return policy.NewSet(info)
}

// rebuild decodes an entry, changes its groups with f, and encodes it again.
func rebuild(t testing.TB, entry []byte, f func(g *logGroup)) []byte {
	d, err := decode(entry, map[string]*limitSet{})
	if err != nil {
		t.Fatal(err)
	}
	if d.kind != entryTakes {
		return entry
	}
	var e fsm.EntryWriter
	for i := range d.groups {
		g := &d.groups[i]
		f(g)
		b := wire.Batch{Atomic: g.atomic, Session: wire.Session{ID: g.session, Seq: g.seq, Acked: g.acked}}
		var sets []*policy.Set
		for _, op := range g.ops {
			o := wire.Op{
				Kind: wire.Kind(slices.Index(kinds[:], op.kind)), Policy: len(sets), Cost: op.cost, Key: op.key,
				RequestID: op.requestID, MaxWaitMS: op.maxWait, Overdraw: op.overdraw, Instance: op.instance,
			}
			if op.makesHold() || op.actsOnHold() {
				o.Hold = &wire.Hold{ID: op.hold, TTLMS: op.ttl, Need: op.need, CancelOnExpiry: op.rule == 1, NoPermit: !op.slots}
			}
			b.Add(o)
			if op.actsOnHold() {
				continue
			}
			sets = append(sets, setOf(op.set))
		}
		e.Add(&b, sets)
	}
	return e.Seal(d.stamp)
}

func stampOf(entry []byte) uint64 { return binary.LittleEndian.Uint64(entry[8:]) }

// restamp returns the entry with another time.
func restamp(entry []byte, ns uint64) []byte {
	e := slices.Clone(entry)
	binary.LittleEndian.PutUint64(e[8:], ns)
	binary.LittleEndian.PutUint32(e[4:], 0)
	binary.LittleEndian.PutUint32(e[4:], crc32.Update(crc32.Checksum(e[:4], castagnoli), castagnoli, e[8:]))
	return e
}

// retime changes the cluster time of a reply.
func retime(reply []byte, ns uint64) { binary.LittleEndian.PutUint64(reply[24:], ns) }
