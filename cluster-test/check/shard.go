package check

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Shard checks the replies of a shard's state machine with the oracle, including errors. The state machine must have the
// default bounds.
type Shard struct {
	o       *oracle
	sets    map[string]*limitSet
	answers map[*place]*Answer // to operations with a request id
	replies map[*place][]byte  // to groups of sessions, by their first operation
}

// NewShard returns the oracle for a new shard.
func NewShard(number uint32) *Shard {
	return &Shard{o: newOracle(number), sets: map[string]*limitSet{}, answers: map[*place]*Answer{}, replies: map[*place][]byte{}}
}

// Apply applies an entry, and returns an error if the replies to its groups are wrong.
func (s *Shard) Apply(index uint64, entry []byte, replies [][]byte) error {
	e, err := decode(entry, s.sets)
	if err != nil {
		return err
	}
	if len(replies) != len(e.groups) {
		return fmt.Errorf("%d replies to %d groups", len(replies), len(e.groups))
	}
	s.o.begin(e)
	offset := uint32(0)
	for i := range e.groups {
		g := &e.groups[i]
		places := make([]*place, len(g.ops))
		for k := range g.ops {
			places[k] = &place{shard: s.o.shard, index: index, offset: offset + uint32(k), time: s.o.now, op: &g.ops[k]}
		}
		if err := s.group(g, places, replies[i]); err != nil {
			return fmt.Errorf("group %d: %w", i, err)
		}
		offset += uint32(len(g.ops))
	}
	return nil
}

func (s *Shard) group(g *logGroup, places []*place, encoded []byte) error {
	var refused api.Code // by the session
	if g.seq != 0 {
		state, first, code := s.o.sessions.begin(g, s.o.now)
		if first != nil {
			want := bytes.Clone(s.replies[first])
			if wire.MarkReplayed(want); !bytes.Equal(encoded, want) {
				return errors.New("a retry of the session did not get the first reply")
			}
			return nil
		}
		refused = code
		if code == "" {
			state.first[g.seq] = places[0]
			s.replies[places[0]] = encoded
		}
	}
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return err
	}
	results := make([]wire.Result, len(places))
	for i := range results {
		if more, err := reply.Next(&results[i]); err != nil || !more {
			return fmt.Errorf("no result for operation %d: %w", i, err)
		}
	}
	for i, p := range places {
		if r := &results[i]; r.Status.HasLimits() {
			p.op.source = sourceOf(AnswerOf(r, reply))
		}
	}
	if refused != "" {
		return s.agree(places, results, reply, []candidate{failAll(len(places), refused)})
	}
	if g.atomic {
		return s.agree(places, results, reply, s.o.applyAtomic(g.ops))
	}
	for i := range places {
		if err := s.agree(places[i:i+1], results[i:i+1], reply, s.o.apply(places[i].op)); err != nil {
			return err
		}
	}
	return nil
}

// agree continues with the possible states that explain the results.
func (s *Shard) agree(places []*place, results []wire.Result, reply *wire.Reply, candidates []candidate) error {
	var first error // why the first candidate does not explain them
	agree := slices.DeleteFunc(slices.Clone(candidates), func(w candidate) bool {
		for i, p := range places {
			if diff := s.differs(p, &w.outcomes[i], &results[i], reply); diff != "" {
				if first == nil {
					first = fmt.Errorf("%s with costs %v under %s, which is %s at %s: %s",
						p.describe(), maps.Collect(p.op.price().named()), p.op.set, w.outcomes[i].verdict, p, diff)
				}
				return true
			}
		}
		return false
	})
	if len(agree) == 0 {
		return first
	}
	s.o.settle(places, agree)
	for i, p := range places {
		p.verdict = agree[0].outcomes[i].verdict
		if (p.verdict.decided() || p.verdict == holdRetried) && p.op.requestID != "" {
			s.o.ids.add(p)
			s.answers[p] = AnswerOf(&results[i], reply)
		}
	}
	return nil
}

// statuses lists the valid statuses for each verdict.
var statuses = map[verdict][]wire.Status{
	denied: {wire.StatusDenied}, allowed: {wire.StatusAllowed, wire.StatusHeld, wire.StatusLeased}, peeked: {wire.StatusState},
	refunded: {wire.StatusRefunded}, wasReset: {wire.StatusReset}, synced: {wire.StatusState},
	settled: {wire.StatusSettled, wire.StatusReleased}, renewed: {wire.StatusRenewed},
}

// differs returns how a result differs from the oracle's, or "".
func (s *Shard) differs(p *place, out *outcome, res *wire.Result, reply *wire.Reply) string {
	switch {
	case out.verdict == failed || res.Status == wire.StatusError:
		if res.Code != out.code || out.verdict != failed {
			return fmt.Sprintf("the error is %q, want %q", res.Code, out.code)
		}
		return ""
	case out.verdict.decided() && !slices.Contains(statuses[out.verdict], res.Status):
		return fmt.Sprintf("the status is %d", res.Status)
	case out.verdict.decided() == res.Duplicate:
		return fmt.Sprintf("duplicate is %v", res.Duplicate)
	case out.verdict == wasReset:
		return ""
	case out.verdict == repeated:
		return AnswerOf(res, reply).differs(s.answers[out.first], out.first.time, true)
	}
	return AnswerOf(res, reply).differs(out.answer, p.time, true)
}

// AnswerOf converts a result to an answer with all limits.
func AnswerOf(res *wire.Result, reply *wire.Reply) *Answer {
	a := &Answer{
		Allowed:  res.Status == wire.StatusAllowed || res.Status == wire.StatusLeased || res.Status == wire.StatusHeld,
		Refunded: res.Refunded, Duplicate: res.Duplicate, Shadowed: res.Shadowed, WaitMS: int64(res.WaitUS+999) / 1000,
	}
	if res.Status == wire.StatusReset {
		return a
	}
	commit := res.Commit
	a.Commit = &commit
	switch res.Status {
	case wire.StatusSettled:
		a.Committed, a.Given, a.Charged = res.Hold.Committed, res.Hold.Refunded, res.Hold.Charged
		return a
	case wire.StatusReleased, wire.StatusRenewed:
		return a
	case wire.StatusHeld:
		a.Hold = bytes.Clone(res.Hold.ID[:])
	case wire.StatusLeased:
		a.Granted = res.Hold.Granted
	}
	set := &reply.Sets[res.Set]
	a.Revision = set.Revision
	if set.Source == wire.FromOverflow {
		a.Source = api.SourceOverflow
	}
	for i, v := range res.Limits {
		a.Limits = append(a.Limits, api.LimitState{
			Name: set.Limits[i].Name, Limit: set.Limits[i].Burst, Remaining: v.Remaining,
			RetryAfterMS: int64(v.RetryAfterUS+999) / 1000, ResetAfterMS: int64(v.ResetAfterUS+999) / 1000,
		})
	}
	a.bind(res.Binding)
	return a
}
