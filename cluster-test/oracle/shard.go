package oracle

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Place is an operation in a shard's log, and what happened to it.
type Place struct {
	Commit  api.Commit
	Op      *Op
	Verdict Verdict
	Code    api.Code // if it failed
	Answer  *Answer  // nil unless an answer can name this place
	First   *Place   // the original, if it was repeated or replayed
	Group   []*Place // its atomic batch, or nil

	Bucket  BucketName // that it used: its key's, an overflow bucket, or its hold's
	Lease   *Set       // the limits of the lease that it ends, or nil
	Back    int64      // the most tokens that its hold returned to any limit
	Expired []Returned // what reservations returned between the previous place and this one

	at instant
}

func (p *Place) String() string {
	id := ""
	if p.Op.RequestID != "" {
		id = fmt.Sprintf(" id %q", p.Op.RequestID)
	}
	if p.Op.Kind.MakesHold() || p.Op.Kind.ActsOnHold() {
		id += fmt.Sprintf(" hold %x", p.Op.Hold)
	}
	return fmt.Sprintf("%s of %d on %q under %s%s at shard %d, index %d, offset %d",
		p.Op.Kind, p.Op.Cost, p.Op.Key, p.Op.Set, id, p.Commit.Shard, p.Commit.Index, p.Commit.Offset)
}

// Shard checks the replies of a shard's state machine, including errors.
type Shard struct {
	// TrustQuota accepts too-many-requests for any operation. The model doesn't know how much memory the
	// records of a caller need.
	TrustQuota bool

	m       *model
	sets    map[string]*Set   // by their encoding
	replies map[*Place][]byte // to groups of sessions, by their first operation
}

// NewShard returns the oracle for a new shard.
func NewShard(number uint32) *Shard {
	return &Shard{m: newModel(number), sets: map[string]*Set{}, replies: map[*Place][]byte{}}
}

// Apply applies an entry and returns its operations. It returns an error if the entry doesn't follow its
// documentation, or if the replies to its groups are wrong. After that, the shard's state is unknown.
func (s *Shard) Apply(index uint64, entry []byte, replies [][]byte) (all []*Place, err error) {
	e, err := decode(entry, s.sets)
	if err != nil {
		return nil, err
	}
	if len(replies) != len(e.groups) {
		return nil, fmt.Errorf("%d replies to %d groups", len(replies), len(e.groups))
	}
	s.m.begin(e)
	for i := range e.groups {
		g := &e.groups[i]
		places := make([]*Place, len(g.ops))
		for k := range g.ops {
			commit := api.Commit{Shard: s.m.shard, Index: index, Offset: uint32(len(all) + k), TimeNS: s.m.now}
			places[k] = &Place{Commit: commit, Op: &g.ops[k], Bucket: g.ops[k].name(), at: s.m.instant()}
		}
		places[0].Expired, s.m.back = s.m.back, nil
		if err := s.group(g, places, replies[i]); err != nil {
			return nil, fmt.Errorf("group %d: %w", i, err)
		}
		all = append(all, places...)
	}
	return all, nil
}

// result is what the state machine replied to an operation.
type result struct {
	status wire.Status
	code   api.Code // of an error
	answer *Answer  // unless it is an error
}

// readReply returns the results in a reply.
func readReply(encoded []byte) ([]result, error) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return nil, err
	}
	results := make([]result, reply.N)
	for i := range results {
		var res wire.Result
		if _, err := reply.Next(&res); err != nil {
			return nil, fmt.Errorf("result %d: %w", i, err)
		}
		results[i] = result{status: res.Status, code: res.Code}
		if res.Status != wire.StatusError {
			results[i].answer = AnswerOf(&res, reply)
		}
	}
	return results, nil
}

func (s *Shard) group(g *logGroup, places []*Place, reply []byte) error {
	results, err := readReply(reply)
	if err != nil {
		return err
	}
	inQuota := func(r result) bool { return !s.TrustQuota || r.code != api.TooManyRequests }
	var refused api.Code // by the session
	if g.seq != 0 {
		session, first, code := s.m.sessions.begin(g, s.m.now)
		if first != nil {
			return s.replay(places, first, reply)
		}
		if refused = code; code == "" && slices.ContainsFunc(results, inQuota) {
			session.first[g.seq], s.replies[places[0]] = places[0], bytes.Clone(reply)
		}
	}
	if len(results) != len(places) {
		return fmt.Errorf("%d results for %d operations", len(results), len(places))
	}
	for i, r := range results {
		if r.answer != nil {
			places[i].Op.source = cmp.Or(r.answer.Source, api.SourceStore)
		}
	}
	if g.atomic && !inQuota(results[0]) {
		refused = api.TooManyRequests
	}
	if refused != "" {
		return s.agree(places, results, failAll(len(places), refused))
	}
	if g.atomic {
		for _, p := range places {
			p.Group = places
		}
		return s.agree(places, results, s.m.applyAtomic(g.ops)...)
	}
	for i, p := range places {
		candidates := []candidate{failAll(1, api.TooManyRequests)}
		if inQuota(results[i]) {
			candidates = s.m.apply(p.Op)
		}
		if err := s.agree(places[i:i+1], results[i:i+1], candidates...); err != nil {
			return err
		}
	}
	return nil
}

// replay checks the reply to a group that its session has sent before, at first.
func (s *Shard) replay(places []*Place, first *Place, reply []byte) error {
	want := bytes.Clone(s.replies[first])
	if wire.MarkReplayed(want); !bytes.Equal(reply, want) {
		return errors.New("a retry of the session did not get the first reply")
	}
	for _, p := range places {
		p.Verdict, p.First = Replayed, first
	}
	return nil
}

// agree continues with the candidates that explain the results, and completes the places.
func (s *Shard) agree(places []*Place, results []result, candidates ...candidate) error {
	var first error // why the first candidate does not explain them
	candidates = slices.DeleteFunc(candidates, func(c candidate) bool {
		for i, p := range places {
			if diff := results[i].diff(&c.outcomes[i], p.Commit.TimeNS); diff != "" {
				if first == nil {
					first = fmt.Errorf("the %s with the costs %v should be %s: %s",
						p, maps.Collect(p.Op.Price().named()), c.outcomes[i].verdict, diff)
				}
				return true
			}
		}
		return false
	})
	if len(candidates) == 0 {
		return first
	}
	s.m.settle(places, candidates)
	for i, p := range places {
		out := &candidates[0].outcomes[i]
		p.Verdict, p.Code, p.First, p.Lease, p.Bucket = out.verdict, out.code, out.first, out.lease, cmp.Or(out.in, p.Bucket)
		if out.answer != nil {
			p.Answer = results[i].answer
		}
		if p.Op.Kind.ActsOnHold() {
			for name := range candidates[0].buckets {
				p.Bucket = name
			}
		}
		for _, c := range candidates {
			p.Back = max(p.Back, c.outcomes[i].back)
		}
		if (p.Verdict.Decided() || p.Verdict == HoldRetried) && p.Op.RequestID != "" {
			s.m.ids.add(p)
		}
	}
	return nil
}

// statuses lists the valid statuses for each verdict.
var statuses = map[Verdict][]wire.Status{
	Denied: {wire.StatusDenied}, Allowed: {wire.StatusAllowed, wire.StatusHeld, wire.StatusLeased}, Peeked: {wire.StatusState},
	Refunded: {wire.StatusRefunded}, WasReset: {wire.StatusReset}, Synced: {wire.StatusState},
	Settled: {wire.StatusSettled, wire.StatusReleased}, Renewed: {wire.StatusRenewed},
}

// diff returns how a result differs from an outcome at this cluster time, or "".
func (r result) diff(out *outcome, now uint64) string {
	switch {
	case out.verdict == Failed || r.status == wire.StatusError:
		if r.code != out.code || out.verdict != Failed {
			return fmt.Sprintf("the error is %q, want %q", r.code, out.code)
		}
		return ""
	case out.verdict.Decided() && !slices.Contains(statuses[out.verdict], r.status):
		return fmt.Sprintf("the status is %d", r.status)
	case out.verdict.Decided() == r.answer.Duplicate:
		return fmt.Sprintf("duplicate is %v", r.answer.Duplicate)
	case out.verdict == WasReset:
		return ""
	case out.verdict == Repeated:
		return r.answer.Diff(out.first.Answer, out.first.Commit.TimeNS, true)
	}
	return r.answer.Diff(out.answer, now, true)
}

// DiffPeek returns how the answer to a stale peek differs from all possible states of its bucket, or "".
func (s *Shard) DiffPeek(set *Set, key string, a *Answer) (diff string) {
	name := set.bucket(key)
	if a.Overflowed() {
		name = overflowName(set, key)
	}
	for _, stored := range s.m.stored(name) {
		for _, b := range possible(stored, set, s.m.instant()) {
			b.adopt(set)
			for _, b := range s.m.join(b) {
				out, _ := decide(&Op{Kind: wire.Peek, Set: set, Key: key}, b, nil)
				out.use(name)
				if diff = a.Diff(out.answer, s.m.now, true); diff == "" {
					return ""
				}
			}
		}
	}
	return diff
}
