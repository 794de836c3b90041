package check

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// place is an operation in a shard's log, with what callers know about it.
type place struct {
	*oracle.Place
	owner       *Op      // whose answer names this place, or nil
	suspects    []*Op    // without an owner: the requests that it may be an attempt of
	batch       []*place // its atomic batch, or nil
	internal    bool     // see checker.isInternal
	early, late int64    // it was appended between these times, by the recorder's clock
	earlyBefore int64    // early of the place before it
}

// replayAll replays all logs, and fills shards and places. ok is false if the oracle disagrees with an entry.
func (c *checker) replayAll() (ok bool) {
	logs := Logs(c.Replicas)
	for _, e := range logs[0] {
		if err := c.catalog.Apply(e.Data); err != nil {
			c.add(OracleDisagrees, "index %d of the catalog: %v", e.Index, err)
			return false
		}
	}
	for id := uint32(1); id <= api.MaxShards; id++ { // a child has a higher id than its parent
		if c.shards[id] == nil && logs[id] != nil {
			c.shards[id] = &shard{model: oracle.NewShard(id), machine: fsm.New(id, fsm.Options{CallerMemory: c.CallerMemory})}
		}
		if s := c.shards[id]; s != nil {
			if err := c.replay(id, s, logs[id]); err != nil {
				c.add(OracleDisagrees, "%v", err)
				return false
			}
		}
	}
	return true
}

// replay applies a log to a state machine, so that there are replies for all operations, even if they never
// reached a caller. The oracle checks these replies, and the callers' answers must be equal to them.
func (c *checker) replay(id uint32, s *shard, log []Entry) error {
	s.model.TrustQuota = true
	s.machine.SetObserver(s.model)
	checkStalePeeks := func(index uint64) {
		for _, op := range c.staleAt[position{shard: id, index: index}] {
			c.checkStalePeek(op, s.model)
		}
	}
	if s.fork.index > 0 {
		checkStalePeeks(s.fork.index)
	}
	for _, e := range log {
		decided, err := c.apply(s, e)
		if err != nil {
			return fmt.Errorf("index %d of shard %d: %w", e.Index, id, err)
		}
		c.latestTimeOfDay = max(c.latestTimeOfDay, s.model.TimeOfDay())
		if s.model.HasTimeOfDay() {
			c.earliestTimeOfDay = min(c.earliestTimeOfDay, s.model.TimeOfDay())
		}
		ofEntry := newPlaces(decided)
		for _, p := range ofEntry {
			p.internal = c.isInternal(p)
			for _, op := range c.byPlace[positionOf(&p.Commit)] {
				c.checkAnswer(op, p)
			}
		}
		s.history, c.places = append(s.history, ofEntry...), append(c.places, ofEntry...)
		checkStalePeeks(e.Index)
	}
	dateAppends(s.history)
	return nil
}

// apply applies an entry to a shard's machine and model. After a fork, it adds the child to shards.
func (c *checker) apply(s *shard, e Entry) ([]*oracle.Place, error) {
	applied, err := s.machine.Apply(e.Index, e.Data)
	if err != nil {
		return nil, err
	}
	decided, err := s.model.Apply(e.Index, e.Data, applied.Replies)
	for _, p := range decided {
		p.SoonerRetryMS = int64(applied.SoonerRetries[p.Commit.Offset]+999) / 1000
	}
	switch f, child := applied.Forked, s.model.Child(); {
	case err != nil || f == nil && child == nil:
	case f == nil || child == nil:
		err = errors.New("only one of the machine and the oracle has forked")
	case f.Child <= e.Group || c.shards[f.Child] != nil:
		err = fmt.Errorf("it creates shard %d, which exists", f.Child)
	default:
		c.shards[f.Child] = &shard{child, f.Machine, position{shard: e.Group, index: e.Index}, slices.Clip(s.history)}
	}
	return decided, err
}

// newPlaces returns the places of an entry, without owners.
func newPlaces(decided []*oracle.Place) []*place {
	places := make([]*place, len(decided))
	for i, p := range decided {
		places[i] = &place{Place: p, late: Forever}
		if p.Batch != nil {
			first := p.Batch[0].Commit.Offset
			places[i].batch = places[first:][:len(p.Batch)]
		}
	}
	return places
}

// checkAnswer compares an answer with the place that it names.
func (c *checker) checkAnswer(op *Op, p *place) {
	c.placeOf[op], p.late = p, min(p.late, op.Return)
	if !op.is(p.Op) {
		c.add(WrongPlace, "%s was told the place of another operation, a %s", op, p)
		return
	}
	if p.owner == nil || p.owner.Answer.Duplicate {
		p.owner = op
	}
	switch duplicate := op.Answer.Duplicate; {
	case p.Verdict == oracle.Replayed, p.Verdict == oracle.Repeated && !duplicate:
		c.add(DoubleCharge, "%s was decided at %s, but it repeats the %s", op, op.position(), p.First)
	case p.Answer == nil,
		p.Verdict == oracle.HoldRetried && !duplicate,
		p.Verdict != oracle.HoldRetried && duplicate && op.RequestID == "":
		c.add(WrongPlace, "%s was told %s, but there it was %s %s", op, op.position(), p.Verdict, p.Code)
	default:
		told := *op.Answer
		if p.Op.Budget.Count != 0 && p.Format >= 5 { // shadowed describes the whole request
			told.Shadowed = p.Answer.Shadowed
		}
		if diff := told.Diff(p.AsTold(&told), p.Commit.TimeNS, op.Kind == wire.Peek); diff != "" {
			c.add(WrongAnswer, "%s at %s: %s", op, op.position(), diff)
		} else if op.Answer.Receipt != p.Answer.Receipt && op.Kind != wire.Peek {
			c.add(WrongAnswer, "%s at %s: the receipt is %q, want %q", op, op.position(), op.Answer.Receipt, p.Answer.Receipt)
		}
	}
}

// is reports whether l is this operation.
func (op *Op) is(l *oracle.Op) bool {
	if op.Kind.ActsOnHold() {
		sameTTL := !renews(op.Kind) || op.ttl() == l.TTL
		return op.Kind == l.Kind && op.cost() == l.Cost && slices.Equal(op.Hold, l.Hold[:]) && sameTTL
	}
	if op.Kind.MakesHold() && (op.RequestID == "" || !op.Answer.Duplicate) { // a duplicate can have other values
		switch {
		case op.Need != l.Need,
			op.Hold != nil && !slices.Equal(op.Hold[2:], l.Hold[2:]), // nodes replace the slot in the id
			op.Kind != wire.Lease && (op.ttl() != l.TTL || op.CancelOnExpiry != l.CancelOnExpiry):
			return false
		}
	}
	return op.Kind == l.Kind && op.Policy == l.Set.Policy && op.Key == l.Key && op.Priority == l.Priority &&
		op.price() == l.Price() && op.RequestID == l.RequestID && op.Receipt == l.Receipt.Text()
}

// checkStalePeek checks a peek that names the entry which the model has just applied.
func (c *checker) checkStalePeek(op *Op, model *oracle.Shard) {
	c.placeOf[op] = &place{owner: op}
	if set := c.setOf(op); set == nil {
		c.add(WrongAnswer, "%s: policy_revision is %d, which never existed", op, op.Answer.Revision)
	} else if diff := model.DiffPeek(set, op.Key, op.Answer); diff != "" {
		c.add(WrongAnswer, "%s, stale as of %s: %s", op, op.position(), diff)
	}
}

// dateAppends finds out when each place of a shard can have been appended: after the calls of all earlier places, and
// before the returns of all later ones.
func dateAppends(places []*place) {
	early := int64(0)
	for _, p := range places {
		p.earlyBefore = early
		if p.owner != nil && !p.owner.Answer.Duplicate {
			early = max(early, p.owner.Call)
		}
		p.early = early
	}
	late := int64(Forever)
	for _, p := range slices.Backward(places) {
		late = min(late, p.late)
		p.late = late
	}
}

// checkLostAnswers finds answers whose place is in no log, so that their charge is lost.
func (c *checker) checkLostAnswers() {
	for _, op := range c.History.Ops {
		if op.placed() && c.placeOf[op] == nil {
			c.add(LostCharge, "%s was told %s, but no replica has that place", op, op.position())
		}
	}
}
