package oracle

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Place is an operation in a shard's log, and what happened to it.
type Place struct {
	Commit  api.Commit
	Format  uint8 // of the shard
	Op      *Op
	Verdict Verdict
	Code    api.Code // if it failed
	Answer  *Answer  // nil unless an answer can name this place
	First   *Place   // the original, if it was repeated or replayed
	Batch   []*Place // its atomic batch, or nil

	Bucket  BucketName // that it used: its key's, an overflow bucket, or its hold's
	Lease   *LimitSet  // the limits in the request for the lease that it ends, or nil
	Back    int64      // the most tokens that its hold returned to any limit
	Expired []Returned // what reservations returned between the previous place and this one
	// Canceled has the ids of the reservations that their expiry has canceled since the previous place.
	Canceled [][16]byte

	at          instant
	forgottenAt uint64 // when its request id ends early, or 0

	// SoonerRetryMS is the wait that the leader names if leases may return, or 0. The checker takes it from the machine.
	SoonerRetryMS int64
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

// Shard checks the replies of a shard's state machine, including errors. It must be the machine's fsm.Observer.
type Shard struct {
	// TrustQuota accepts too-many-requests for any operation. The model doesn't know how much memory the
	// records of a caller need.
	TrustQuota bool

	m       *model
	sets    map[string]*LimitSet // by their encoding
	replies map[*Place][]byte    // to batches of sessions, by their first operation
	child   *Shard

	// What the machine has reported since the last call of Apply.
	swept      []sweptBucket
	overflowed []uint32

	tagsOverflowed bool // a key with a tag has found no room
}

type sweptBucket struct {
	set, key string
	parked   bool
}

// NewShard returns the oracle for a new shard.
func NewShard(number uint32) *Shard {
	return &Shard{m: newModel(number), sets: map[string]*LimitSet{}, replies: map[*Place][]byte{}}
}

// Swept notes a deleted bucket for the next call of Apply.
func (s *Shard) Swept(encodedSet []byte, key string) {
	s.swept = append(s.swept, sweptBucket{string(encodedSet), strings.Clone(key), false})
}

// SweptParked notes a deleted parked level for the next call of Apply.
func (s *Shard) SweptParked(encodedSet []byte, key string) {
	s.swept = append(s.swept, sweptBucket{string(encodedSet), strings.Clone(key), true})
}

// Erased concerns receipts, which the model believes.
func (s *Shard) Erased(uint32) {}

// Overflowed notes an operation that found no room, for the next call of Apply.
func (s *Shard) Overflowed(offset uint32) { s.overflowed = append(s.overflowed, offset) }

// Apply applies an entry and returns its operations. It returns an error if the replies to its batches are
// wrong. The machine must have accepted the entry. After an error, the shard's state is unknown.
func (s *Shard) Apply(index uint64, entry []byte, replies [][]byte) (all []*Place, err error) {
	e, err := decode(entry, s.sets, s.m.format)
	if err != nil {
		return nil, err
	}
	if len(replies) != len(e.batches) {
		return nil, fmt.Errorf("%d replies to %d batches", len(replies), len(e.batches))
	}
	s.m.begin(e)
	if s.child = nil; e.kind == entryFork {
		s.child = s.fork(e)
	}
	for i := range e.batches {
		in := &e.batches[i]
		places := make([]*Place, len(in.ops))
		for k := range in.ops {
			commit := api.Commit{Shard: s.m.shard, Index: index, Offset: uint32(len(all) + k), TimeNS: s.m.now}
			in.ops[k].overflowed = slices.Contains(s.overflowed, commit.Offset)
			s.noteTag(&in.ops[k])
			places[k] = &Place{Commit: commit, Op: &in.ops[k], Bucket: in.ops[k].name(), at: s.m.instant()}
			places[k].Format = s.m.format
		}
		if err := s.applyBatch(in, places, replies[i]); err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
		all = append(all, places...)
	}
	err = s.sweep()
	s.swept, s.overflowed = nil, nil
	return all, err
}

// sweep deletes the buckets that the machine has deleted at the end of an entry.
func (s *Shard) sweep() error {
	for _, b := range s.swept {
		info, _, err := wire.CutLimitSet([]byte(b.set))
		if err != nil {
			return err
		}
		set := newSet(&info, s.m.format)
		name := set.bucket(b.key)
		if name.isOverflow() { // its number follows the prefix
			name = set.overflowBucket(uint64(b.key[1])<<8 | uint64(b.key[2]))
		}
		if b.parked {
			err = s.m.sweepParked(name, set.Limits[0].id())
		} else if s.m.format >= 4 || s.sets[b.set] != nil { // the model lacks the hidden buckets for warnings and blocks
			err = s.m.sweep(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// result is what the state machine replied to an operation.
type result struct {
	status  wire.Status
	code    api.Code // of an error
	retryUS uint64   // of the binding limit
	used    []int64  // by each limit, if a peek has asked for that
	answer  *Answer  // unless it is an error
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
		if len(res.Limits) > 0 {
			results[i].retryUS = res.Limits[res.BindingIndex].RetryAfterUS
		}
		for k := 0; res.HasUsed && k < len(res.Limits); k++ {
			results[i].used = append(results[i].used, res.Limits[k].Used)
		}
	}
	return results, nil
}

func (s *Shard) applyBatch(in *logBatch, places []*Place, reply []byte) error {
	results, err := readReply(reply)
	if err != nil {
		return err
	}
	if in.recall {
		if first := s.m.sessions.answer(in, s.m.now); first != nil {
			return s.replay(places, first, reply)
		}
		return s.agreeAll(places, results, s.m.recallAll(in))
	}
	inQuota := func(r result) bool { return !s.TrustQuota || r.code != api.TooManyRequests }
	var refused api.Code // by the session
	if in.seq != 0 {
		session, first, code := s.m.sessions.begin(in, s.m.now, s.m.format)
		if first != nil {
			return s.replay(places, first, reply)
		}
		if refused = code; code == "" && slices.ContainsFunc(results, inQuota) {
			session.remember(in.seq, places)
			s.replies[places[0]] = bytes.Clone(reply)
		}
	}
	if len(results) != len(places) {
		return fmt.Errorf("%d results for %d operations", len(results), len(places))
	}
	for i, p := range places {
		p.Op.gotBlock = results[i].answer.listsBlock()
	}
	if in.atomic && !inQuota(results[0]) {
		refused = api.TooManyRequests
	}
	if refused != "" {
		return s.agreeAll(places, results, failAll(len(places), refused))
	}
	if in.atomic {
		for _, p := range places {
			p.Batch = places
		}
		if s.m.noteAccounts(in.ops) {
			return s.agreeAll(places, results, s.m.believeAll(in.ops, results))
		}
		return s.agreeAll(places, results, s.m.applyAtomic(in.ops))
	}
	for i, end := 0, 0; i < len(places); i = end {
		p := places[i]
		end = i + p.Op.Budget.Len()
		if p.Op.Kind == wire.SetUsed { // it fails instead of using an overflow bucket
			p.Op.overflowed = results[i].code == api.Conflict
		}
		outcomes := failAll(end-i, api.TooManyRequests)
		switch {
		case p.Op.skipped:
			outcomes = failAll(end-i, api.NotLeader)
		case !inQuota(results[i]):
		case p.Op.Kind.ActsOnHold():
			outcomes[0] = s.m.believeEnding(p.Op, results[i])
		case s.m.noteAccounts(in.ops[i:end]):
			outcomes = s.m.believeAll(in.ops[i:end], results[i:end])
		case len(outcomes) > 1:
			outcomes = s.m.applyBudgets(in.ops[i:end])
		default:
			outcomes[0] = s.m.apply(p.Op)
		}
		if err := s.agreeAll(places[i:end], results[i:end], outcomes); err != nil {
			return err
		}
	}
	return nil
}

// replay checks the reply to a batch that its session has sent before, at first.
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

func (s *Shard) agreeAll(places []*Place, results []result, outcomes []outcome) error {
	for i, p := range places {
		if err := s.agree(p, results[i], outcomes[i]); err != nil {
			return err
		}
	}
	s.m.noteDenial(places, results)
	return nil
}

// agree returns an error unless an operation's result is the expected one. It completes the place.
func (s *Shard) agree(p *Place, r result, out outcome) error {
	diff := r.diff(&out, p.Commit.TimeNS)
	hasNoReceipt := p.Op.Kind == wire.Take && !out.believed && (p.Op.maxWait == 0 || !p.Op.Set.hasTurns)
	if diff == "" && out.verdict.Decided() && hasNoReceipt && r.answer.Receipt != "" {
		diff = "it has a receipt"
	} else if diff == "" && out.verdict == Repeated && p.Op.WantsReceipt && r.answer.Receipt != out.first.Answer.Receipt {
		diff = "its receipt is not the first one"
	}
	if diff != "" {
		return fmt.Errorf("the %s with the costs %v should be %s: %s",
			p, maps.Collect(p.Op.Price().named()), out.verdict, diff)
	}
	p.Verdict, p.Code, p.First = out.verdict, out.code, out.first
	p.Bucket, p.Lease, p.Back = cmp.Or(out.bucket, p.Bucket), out.lease, out.back
	p.Expired, s.m.returned = s.m.returned, nil
	p.Canceled, s.m.canceled = s.m.canceled, nil
	if out.answer != nil {
		p.Answer = r.answer
	}
	if (p.Verdict.Decided() || p.Verdict == HoldRetried) && p.Op.RequestID != "" {
		s.m.ids.add(p)
	}
	return nil
}

// statuses lists the valid statuses for each verdict.
var statuses = map[Verdict][]wire.Status{
	Denied: {wire.StatusDenied}, Allowed: {wire.StatusAllowed, wire.StatusHeld, wire.StatusLeased},
	Peeked: {wire.StatusState}, Refunded: {wire.StatusRefunded}, WasReset: {wire.StatusReset},
	Synced: {wire.StatusState}, Settled: {wire.StatusSettled, wire.StatusReleased},
	Renewed: {wire.StatusRenewed}, Imported: {wire.StatusState}, Unblocked: {wire.StatusReset},
	Recorded: {wire.StatusReset}, Credited: {wire.StatusGrant},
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
	case !slices.Equal(r.used, out.used):
		return fmt.Sprintf("used is %v, want %v", r.used, out.used)
	case out.verdict == WasReset, out.verdict == Unblocked, out.verdict == Recorded:
		return ""
	case out.verdict == Repeated:
		return r.answer.Diff(out.first.Answer, out.first.Commit.TimeNS, true)
	}
	return r.answer.Diff(out.answer, now, true)
}

// DiffPeek returns how the answer to a stale peek differs from the state of its bucket, or "".
func (s *Shard) DiffPeek(set *LimitSet, key string, a *Answer) string {
	if s.m.believes(set.Policy) || set.hasAccounts() {
		return ""
	}
	name := set.bucket(key)
	if a.Overflowed() {
		name = set.overflowBucket(overflowNumber(key))
	}
	b := s.m.load(name, set.withMonthsOf(s.m.format))
	want := b.peek().from(b).answer
	if !a.Overflowed() {
		want.addBlock(b.set, s.m.blockedFor(&Op{Kind: wire.Peek, Set: set, Key: key}, b.set), true)
	}
	return a.Diff(want, s.m.now, true)
}

// TimeOfDay returns the shard's time of day at this place.
func (p *Place) TimeOfDay() int64 { return p.at.wall }

// TimeOfDay returns the shard's time of day at the last entry.
func (s *Shard) TimeOfDay() int64 { return s.m.instant().wall }

// HasTimeOfDay reports whether an entry has set that time.
func (s *Shard) HasTimeOfDay() bool { return s.m.offset != 0 }
