package oracle

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// This file models request ids and sessions. The rules are in fsm/retries.

// Times are in nanoseconds. The oracle has no limit for the memory; see [Shard.TrustQuota].
const (
	idWindow      = 5 * 60 * 1_000_000_000
	sessionWindow = 10 * 60 * 1_000_000_000
	maxAnswers    = 1024 // of one session
)

// RetryName is the same for all attempts of an operation.
type RetryName struct {
	bucket BucketName
	id     callerID
	number opNumber
}

// opNumber is the place of an operation in a session. Without one, seq is 0.
type opNumber struct {
	session [16]byte
	seq     uint64
	offset  int
}

// RetryNames returns a name for the operation's request id, and one for its numbered batch, if it has these.
func (op *Op) RetryNames() (names []RetryName) {
	if op.RequestID != "" {
		names = append(names, RetryName{bucket: op.name(), id: op.callerID()})
	}
	if op.number.seq != 0 {
		names = append(names, RetryName{bucket: op.name(), number: op.number})
	}
	return names
}

// idMemory remembers the last operation with each request id, for idWindow.
type idMemory map[callerID]*Place

type callerID struct {
	caller uint64
	id     string
	budget uint8
}

func (op *Op) callerID() callerID { return callerID{op.caller, op.RequestID, op.Budget.Index} }

// recall returns the place of the first operation with this id, or an error code if op is a different operation.
func (m idMemory) recall(op *Op, now uint64, format uint8) (*Place, api.Code) {
	p := m[op.callerID()]
	if op.RequestID == "" || p == nil || now-p.Commit.TimeNS >= idWindow || p.isForgottenDenial(now) {
		return nil, ""
	}
	// The revision of the policy may differ. From format 5 on, it may also have gained or lost its anonymous part.
	f := p.Op
	was, is := f.Set.Policy, op.Set.Policy
	if format >= 5 && f.Set.Revision != op.Set.Revision {
		was, is = strings.TrimSuffix(was, anonymousSuffix), strings.TrimSuffix(is, anonymousSuffix)
	}
	if f.Kind != op.Kind || was != is || f.Key != op.Key || f.Price() != op.Price() {
		return nil, api.RequestIDReused
	}
	return p, ""
}

// isForgottenDenial reports whether p has charged nothing, and its request id has ended with its wait.
func (p *Place) isForgottenDenial(now uint64) bool { return p.forgottenAt != 0 && now >= p.forgottenAt }

// MayBeDecidedAnew reports whether a retry of p that comes under this name, at the cluster time now, counts as a new
// operation. Sessions don't forget denials.
func (p *Place) MayBeDecidedAnew(name RetryName, now uint64) bool {
	return name.number.seq == 0 && p.isForgottenDenial(now)
}

func (m idMemory) add(p *Place) { m[p.Op.callerID()] = p }

// noteDenial lets the ids of a request end with its wait, if it was denied and has charged nothing.
func (m *model) noteDenial(request []*Place, results []result) {
	var waitUS uint64
	for i, p := range request {
		isCharged := p.Op.Overdraw && p.Batch == nil
		if m.format < 6 || p.Verdict != Denied || isCharged || strings.HasPrefix(p.Op.RequestID, api.DisposableID) {
			return
		}
		waitUS = max(waitUS, 1, min(results[i].retryUS, idWindow/1000))
	}
	for _, p := range request {
		p.forgottenAt = m.now + waitUS*1000
	}
}

// recallAll returns the outcomes of a batch that only asks for saved answers.
func (m *model) recallAll(in *logBatch) []outcome {
	outcomes := failAll(len(in.ops), api.NotFound)
	var firstError api.Code
	for i := range in.ops {
		if first, code := m.ids.recall(&in.ops[i], m.now, m.format); first != nil {
			outcomes[i] = outcome{verdict: Repeated, first: first}
		} else if code != "" {
			outcomes[i] = fail(code)
		}
		firstError = cmp.Or(firstError, outcomes[i].code)
	}
	switch {
	case !in.atomic || firstError == "":
		return outcomes
	case slices.ContainsFunc(outcomes, func(out outcome) bool { return out.code != api.NotFound }):
		return failAll(len(outcomes), api.RequestIDReused)
	}
	return outcomes
}

// sessionMemory remembers the answers of sessions; see section 6.3 of Ongaro's dissertation about Raft.
type sessionMemory map[[16]byte]*sessionState

type sessionState struct {
	last  uint64 // cluster time of the last use
	acked uint64
	first map[uint64]*Place // by number: the first operation of the answered batch

	// From format 5 on, a fork divides a session.
	regions   [64]bool        // for each 64 slots, whether it has used one. All are true if it began in an older format
	elsewhere map[uint64]bool // the numbers whose answers another shard has
}

// remember notes the answer to a batch.
func (s *sessionState) remember(seq uint64, places []*Place) {
	s.first[seq] = places[0]
	for _, p := range places {
		s.regions[p.Op.slot()/64] = true
	}
}

// slot returns the slot that decides where the operation goes.
func (op *Op) slot() int {
	if op.Kind.ActsOnHold() {
		return slotInID(op.Hold) % slotCount
	}
	return op.Set.slot(op.Key)
}

// answer returns the place of a batch's first answer, or nil.
func (m sessionMemory) answer(in *logBatch, now uint64) *Place {
	if s := m[in.session]; s != nil && now-s.last < sessionWindow {
		return s.first[in.seq]
	}
	return nil
}

// begin returns the place of the first answer, or an error code. If it returns neither, the batch is new, and must
// be remembered in s.
func (m sessionMemory) begin(in *logBatch, now uint64, format uint8) (s *sessionState, first *Place, code api.Code) {
	s = m[in.session]
	if s == nil || now-s.last >= sessionWindow {
		s = &sessionState{first: map[uint64]*Place{}, elsewhere: map[uint64]bool{}}
		for i := range s.regions {
			s.regions[i] = format < 5
		}
		m[in.session] = s
	}
	s.last = now
	// Acknowledged batches are forgotten, and never applied again.
	s.acked = max(s.acked, in.acked)
	maps.DeleteFunc(s.first, func(seq uint64, _ *Place) bool { return seq <= s.acked })
	switch first, known := s.first[in.seq]; {
	case in.seq <= s.acked, s.elsewhere[in.seq]:
		return nil, nil, api.SessionStale
	case known:
		return nil, first, ""
	case len(s.first) >= maxAnswers:
		return nil, nil, api.TooManyRequests
	}
	return s, nil, ""
}
