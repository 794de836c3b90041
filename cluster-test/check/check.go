package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Input is the input of [Check].
type Input struct {
	History *History
	// Replicas is what the nodes applied. Without it, Check uses only the history.
	Replicas []*Replica
	// Slack is how far cluster time may run ahead of the recorder's clock, in total.
	Slack time.Duration
	// Instances is how many processes of nodes and callers may have spent soft buckets. If 0, soft buckets are
	// not checked. Silence is the longest time without contact between such a process and the store.
	Instances int
	Silence   time.Duration
	// OverQuota has the places of operations that a shard rejected because the records of their caller need too
	// much memory. Times are left out.
	OverQuota map[api.Commit]bool
	// Sources may say whether an overflow bucket decided an operation whose answer is not in the history, such as a
	// client's request for a lease. Otherwise, each of those doubles the possible states, and only some are tried.
	Sources map[api.Commit]string
}

// checker is one run of [Check].
type checker struct {
	in     Input
	h      *History
	report *Report

	byPlace map[commitKey][]int // operations by the place in their answer
	staleAt map[staleKey][]int  // stale peeks by the entry before them
	placed  []*place            // of each operation; nil if no log has its place

	sets    map[string]*limitSet // of the shards' logs, by their encoding
	catalog *catalog
}

// staleKey is the entry that the answer to a stale peek names.
type staleKey struct {
	shard uint32
	index uint64
}

// Check reports what is wrong with a history. It doesn't change its input.
func Check(in Input) *Report {
	c := newChecker(in)
	c.index()
	c.checkOrder()
	logs := merge(in.Replicas, c.report)
	for i := range logs {
		if logs[i].group == 0 {
			c.catalog.replay(&logs[i], c.report)
		}
	}
	c.checkEdits()
	var places [][]*place // of each shard
	for i := range logs {
		if logs[i].group != 0 {
			rp := replay{c: c, o: newOracle(logs[i].group)}
			rp.run(&logs[i])
			places = append(places, rp.places)
		}
	}
	if len(in.Replicas) > 0 {
		c.checkSets()
		c.count(places)
		c.checkLostAnswers()
		c.checkOwners(places)
		c.checkOffLog(places)
		for _, p := range places {
			c.checkOverrides(p)
			c.checkBounds(p)
			c.checkSlots(p)
		}
	}
	c.checkTenures()
	c.checkLinearizable()
	return c.report
}

func newChecker(in Input) *checker {
	return &checker{
		in: in, h: in.History, report: &Report{ByKind: map[Kind]int{}, Elsewhere: map[string]int{}},
		byPlace: map[commitKey][]int{}, staleAt: map[staleKey][]int{},
		placed: make([]*place, len(in.History.Ops)),
		sets:   map[string]*limitSet{}, catalog: newCatalog(),
	}
}

// index fills byPlace and staleAt, and reports records that make no sense.
func (c *checker) index() {
	r := c.report
	r.Ops, r.Edits = len(c.h.Ops), len(c.h.Edits)
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		switch op.Outcome {
		case Done:
			r.Done++
		case NotApplied:
			r.NotApplied++
		case Unknown:
			r.Unknown++
		}
		if why := op.malformed(); why != "" {
			r.add(MalformedHistory, "%s: %s", op.describe(at), why)
			continue
		}
		if op.Code == api.TooManyRequests && !op.Greedy {
			r.add(Starved, "%s was rejected with %s, but its caller uses little", op.describe(at), op.Code)
		}
		switch {
		case !op.placed():
		case op.Stale:
			r.Stale++
			key := staleKey{op.Answer.Commit.Shard, op.Answer.Commit.Index}
			c.staleAt[key] = append(c.staleAt[key], at)
		default:
			m := op.Answer.Commit
			key := commitKey{m.Shard, m.Index, m.Offset}
			c.byPlace[key] = append(c.byPlace[key], at)
		}
	}
}

func (op *Op) malformed() string {
	switch {
	case op.Outcome != Done && op.Outcome != NotApplied && op.Outcome != Unknown:
		return "its outcome is invalid"
	case !slices.Contains(kinds[:], op.Kind):
		return "its kind is invalid"
	case op.Hold != nil && (len(op.Hold) != 16 || !op.makesHold() && !op.actsOnHold()),
		op.Hold == nil && (op.Kind == Lease || op.actsOnHold()):
		return "its hold is missing, unexpected, or not 16 bytes long"
	case op.offLog() && (op.Kind != Take || op.Atomic != 0):
		return "only takes outside atomic batches can be decided without the log"
	case op.Outcome == Done && op.Answer == nil:
		return "it is done, but has no answer"
	case op.Outcome == Done && op.Answer.Commit == nil && op.Kind != Reset && !op.renews() && op.Kind != Release:
		return "it is done, but has no commit"
	case op.Outcome == Done && (op.Return < op.Call || op.Return == Forever):
		return "it is done, but its return time is missing or too early"
	}
	return ""
}

// placed reports whether the answer names a place in a log.
func (op *Op) placed() bool {
	return op.Outcome == Done && op.Answer != nil && op.Answer.Commit != nil && op.Kind != Reset && !op.offLog()
}

// is reports whether l is this operation.
func (op *Op) is(l *logOp) bool {
	if op.actsOnHold() {
		return op.Kind == l.kind && op.cost() == l.cost && slices.Equal(op.Hold, l.hold[:]) && (!op.renews() || op.ttl() == l.ttl)
	}
	policy := op.Policy == l.set.policy || op.Policy == "" && strings.HasPrefix(l.set.policy, inlinePrefix)
	if op.makesHold() && (op.RequestID == "" || !op.Answer.Duplicate) { // a duplicate can have other values
		switch {
		case op.Need != l.need, op.Hold != nil && !slices.Equal(op.Hold[2:], l.hold[2:]), // "nodes change the slot"
			op.Kind != Lease && (op.ttl() != l.ttl || op.CancelOnExpiry != (l.rule == 1)):
			return false
		}
	}
	return policy && op.Kind == l.kind && op.Key == l.key && op.price() == l.price() && op.RequestID == l.requestID
}

// inline reports whether the limits came with the request.
func (op *Op) inline() bool { return op.Policy == "" || strings.HasPrefix(op.Policy, inlinePrefix) }

// inlinePrefix is the start of the policy's name for limits that came with a request.
const inlinePrefix = "inline:"

// makesHold reports whether the operation makes a hold.
func (op *Op) makesHold() bool { return op.Kind == Reserve || op.Kind == Acquire || op.Kind == Lease }

// actsOnHold reports whether the operation changes an existing hold.
func (op *Op) actsOnHold() bool {
	return op.Kind == Commit || op.Kind == Cancel || op.renews() || op.Kind == Release
}

func (op *Op) renews() bool { return op.Kind == Renew || op.Kind == Extend }

// ttl is the lifetime of the hold in milliseconds: "30s if it is not given".
func (op *Op) ttl() int64 { return cmp.Or(op.TTLMS, 30_000) }

func (op *Op) cost() int64 {
	switch op.Kind {
	case Take, Refund, Reserve, Acquire:
		return max(op.Cost, 1)
	case Lease, Sync, Commit:
		return op.Cost
	}
	return 0
}

// describe describes the operation in messages. at is its number in the history.
func (op *Op) describe(at int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "operation %d (client %d, %s of %d on %q under %s", at, op.Client, op.Kind, op.cost(), op.Key, op.Policy)
	if op.RequestID != "" {
		fmt.Fprintf(&b, ", id %q", op.RequestID)
	}
	if op.Return == Forever {
		fmt.Fprintf(&b, ", %v to the end)", time.Duration(op.Call))
	} else {
		fmt.Fprintf(&b, ", %v to %v)", time.Duration(op.Call), time.Duration(op.Return))
	}
	return b.String()
}

func (c *checker) count(places [][]*place) {
	for _, shard := range places {
		for _, p := range shard {
			c.report.Places++
			switch {
			case p.verdict.decided():
				c.report.Applied++
			case p.verdict == repeated || p.verdict == holdRetried:
				c.report.Duplicates++
			case p.verdict == replayed:
				c.report.Replayed++
			default:
				c.report.Failed++
			}
			if p.owner >= 0 {
				c.report.Answers++
			}
		}
	}
}

// checkLostAnswers finds answers whose place is in no log, so that their charge is lost.
func (c *checker) checkLostAnswers() {
	for at := range c.h.Ops {
		if op := &c.h.Ops[at]; op.placed() && c.placed[at] == nil && op.malformed() == "" {
			m := op.Answer.Commit
			c.report.add(LostCharge, "%s was told shard %d, index %d, offset %d, but no replica has that place",
				op.describe(at), m.Shard, m.Index, m.Offset)
		}
	}
}
