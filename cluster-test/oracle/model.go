package oracle

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// model is the state of a shard. Sometimes the log and the replies don't tell the exact state of a bucket, so it
// keeps a list of the possible ones.
type model struct {
	shard    uint32
	now      uint64 // cluster time: the highest stamp so far
	offset   int64  // wall time minus cluster time; only fixed windows use it
	owned    [slotCount]bool
	memory   int64                     // the limit for buckets, or 0
	buckets  map[BucketName][]*bucket  // never empty; a nil element means that the bucket may not exist
	keys     map[string]int            // buckets by policy, without overflow buckets
	where    map[[16]byte][]BucketName // where holds with this id may have been made
	due      []dueHold                 // when holds may expire, the earliest first
	back     []Returned                // refunds from expired reservations, until a [Place] collects them
	ends     endings
	ids      idMemory
	sessions sessionMemory
}

func newModel(shard uint32) *model {
	return &model{
		shard: shard, buckets: map[BucketName][]*bucket{}, keys: map[string]int{}, where: map[[16]byte][]BucketName{},
		ends: endings{}, ids: idMemory{}, sessions: sessionMemory{},
	}
}

func (m *model) instant() instant {
	return instant{now: m.now, wall: min(max(0, int64(min(m.now, maxWall))+m.offset), maxWall)}
}

// maxPossible is how many possible states are tried.
const maxPossible = 64

// Verdict is what happened to an operation.
type Verdict uint8

// The verdicts.
const (
	Failed      Verdict = iota // nothing changed
	Denied                     // nothing changed
	Allowed                    // a take or a new hold
	Peeked                     // a peek
	Refunded                   // a refund
	WasReset                   // a reset
	Synced                     // a sync
	Settled                    // a hold
	Renewed                    // a permit
	Repeated                   // the request id is known: nothing changed
	Replayed                   // the session's number is known: nothing changed
	HoldRetried                // a retry of a hold operation: nothing changed
)

func (v Verdict) String() string {
	return [...]string{
		"refused", "denied", "allowed", "told", "refunded", "reset", "synced", "settled", "renewed", "repeated", "replayed", "known",
	}[v]
}

// Decided reports whether the operation was decided at this place, so that a request must explain it.
func (v Verdict) Decided() bool { return v != Failed && v < Repeated }

// outcome is a possible result of an operation.
type outcome struct {
	verdict Verdict
	code    api.Code // of a failure
	answer  *Answer  // the expected answer, without its Commit; nil for a reset
	first   *Place   // the original, if this is a retry

	due   uint64     // when the hold that it makes or renews expires
	ended *ending    // what is remembered of the hold that it ends
	in    BucketName // of an overflow bucket that it uses
	lease *Set       // the limits of the lease that it ends
	back  int64      // tokens returned by the hold that it ends
}

func fail(code api.Code) outcome { return outcome{verdict: Failed, code: code} }

// own sets the slots of the shard.
func (m *model) own(ranges []slotRange) {
	m.owned = [slotCount]bool{}
	for _, r := range ranges {
		for s := int(r.from); r.shard == m.shard && s <= int(r.to); s++ {
			m.owned[s] = true
		}
	}
}

// begin does what the store does before the operations of an entry.
func (m *model) begin(e *logEntry) {
	m.now = max(m.now, e.stamp) // "A stamp behind the last applied one counts as the last applied one."
	switch e.kind {
	case entryOwn:
		m.own(e.own)
	case entryClock:
		m.offset = e.offset
	case entryMemory:
		m.memory = e.memory
	case entryTick:
		m.expire(settledTick)
	case entryTakes:
		most := settledEntry
		for i := range e.groups {
			most += settledOp * len(e.groups[i].ops)
		}
		m.expire(most)
	}
}

// slotOf returns the slot of a key: "slot = xxhash64(tag) mod 4096, where tag is the
// text inside the first {…} of the key if there is one and it is not empty,
// else the whole key".
func slotOf(key string) int {
	tag := key
	if _, after, ok := strings.Cut(key, "{"); ok {
		if inside, _, ok := strings.Cut(after, "}"); ok && inside != "" {
			tag = inside
		}
	}
	return int(xxhash.Sum64String(tag) % slotCount)
}

// slotInID returns the slot in the id of a hold: "The first two bytes are the slot of
// the hold's key, big-endian".
func slotInID(id [16]byte) int { return int(id[0])<<8 | int(id[1]) }

// validate returns an error code if the operation fails for any state of its bucket.
func (m *model) validate(op *Op) api.Code {
	charges := op.Kind == wire.Take || op.Kind == wire.Refund || op.Kind.MakesHold() || op.Kind == wire.Sync
	switch {
	case len(op.Key) < 1 || len(op.Key) > api.MaxKey,
		charges && (op.Cost < 1 && op.Kind != wire.Sync || op.Cost > api.MaxCost),
		op.Kind.MakesHold() && (op.TTL < 1 || op.TTL > api.MaxTTL || slotInID(op.Hold) != op.Set.slot(op.Key)),
		op.Kind == wire.Lease && (op.Need < 1 || op.Need > op.Cost || op.RequestID != ""),
		len(op.RequestID) > api.MaxRequestID,
		op.RequestID != "" && !charges:
		return api.InvalidRequest
	case !m.owned[op.Set.slot(op.Key)]: // "An operation on a slot that the shard does not own is refused"
		return api.NotLeader
	}
	return ""
}

// candidate is a possible result of an operation or an atomic group, with the new states of the buckets.
type candidate struct {
	outcomes []outcome              // of the operations
	buckets  map[BucketName]*bucket // as they are afterwards, if they changed
}

// apply returns the possible results of a single operation.
func (m *model) apply(op *Op) []candidate {
	one := func(out outcome) []candidate { return []candidate{{outcomes: []outcome{out}}} }
	if op.Kind.ActsOnHold() {
		return m.act(op)
	}
	if code := m.validate(op); code != "" {
		return one(fail(code))
	}
	// "The same id again returns the first decision [...]. The same id with
	// another policy, key or cost is 422 request-id-reused."
	if first, code := m.ids.recall(op, m.now); code != "" {
		return one(fail(code))
	} else if first != nil {
		return one(outcome{verdict: Repeated, first: first})
	}
	if op.Set.refusal != "" {
		return one(fail(op.Set.refusal))
	}
	if !op.Set.Off && op.Price().misnames(op.Set, Price{}) {
		return one(fail(api.InvalidRequest))
	}
	var candidates []candidate
	for _, name := range m.names(op, 0) {
		if op.Kind.MakesHold() {
			switch may, sure := m.idUsedElsewhere(op, name); {
			case sure:
				candidates = append(candidates, one(fail(api.RequestIDReused))...)
				continue
			case may:
				candidates = append(candidates, one(fail(api.RequestIDReused))...)
			}
		}
		candidates = append(candidates, m.candidatesFor(op, name)...)
	}
	return candidates
}

// candidatesFor returns the results for each possible state of the bucket.
func (m *model) candidatesFor(op *Op, name BucketName) (candidates []candidate) {
	ends := []*ending{nil}
	if op.Kind.MakesHold() {
		ends = m.ends.recall(op.Hold, m.now)
		if h, sure := m.holdInOtherBucket(op, name); sure {
			ends = []*ending{{of: *h}}
		} else if h != nil {
			ends = append(ends, &ending{of: *h})
		}
	}
	at := m.instant()
	for _, stored := range m.stored(name) {
		for _, e := range ends {
			for i, b := range possible(stored, op.Set, at) {
				if i > 0 { // the store had dropped it
					stored = nil
				}
				b.adopt(op.Set)
				for _, b := range m.join(b) {
					out, changed := decide(op, b, e)
					out.use(name)
					after := stored
					switch {
					case op.Kind == wire.Reset: // "It takes the bucket's reservations and permits along"
						after = nil
					case changed:
						after = b
					case op.Kind.MakesHold():
						after = stored.withHolds(b.holds, at)
					}
					candidates = append(candidates, candidate{outcomes: []outcome{out}, buckets: map[BucketName]*bucket{name: after}})
					if !changed && out.due > 0 && stored != nil && len(stored.holds) == 0 && b.full() {
						// The store keeps a full bucket with holds, unless it dropped the bucket before.
						after = (*bucket)(nil).withHolds(b.holds, at)
						candidates = append(candidates, candidate{outcomes: []outcome{out}, buckets: map[BucketName]*bucket{name: after}})
					}
				}
			}
		}
	}
	return candidates[:min(len(candidates), maxPossible)]
}

// stored returns the possible states of a bucket.
func (m *model) stored(name BucketName) []*bucket {
	if l := m.buckets[name]; l != nil {
		return l
	}
	return []*bucket{nil}
}

// set replaces the possible states of a bucket.
func (m *model) set(name BucketName, states []*bucket) {
	states = m.split(states)
	_, had := m.buckets[name]
	has := len(states) > 1 || states[0] != nil
	if has {
		m.buckets[name] = states
	} else {
		delete(m.buckets, name)
	}
	if has != had && name.Key[0] != 0 {
		if has {
			m.keys[name.Policy]++
		} else {
			m.keys[name.Policy]--
		}
	}
}

// addState adds b to a list of possible states, unless the list has an equal one.
func addState(states []*bucket, b *bucket) []*bucket {
	if slices.ContainsFunc(states, b.equal) {
		return states
	}
	return append(states, b)
}

// settle makes the given candidates the oracle's new possible states.
func (m *model) settle(ops []*Place, candidates []candidate) {
	for i, p := range ops {
		m.remember(p, i, candidates)
	}
	if len(candidates) == 1 {
		for name, b := range candidates[0].buckets {
			m.set(name, []*bucket{b})
		}
		return
	}
	after := map[BucketName][]*bucket{}
	for _, w := range candidates {
		for name := range w.buckets {
			after[name] = nil
		}
	}
	for name := range after {
		for _, w := range candidates {
			b, changed := w.buckets[name]
			possible := []*bucket{b}
			if !changed {
				possible = m.stored(name)
			}
			for _, b := range possible {
				after[name] = addState(after[name], b)
			}
		}
	}
	for name, states := range after {
		m.set(name, states)
	}
}

// remember records how operation i changes a hold.
func (m *model) remember(p *Place, i int, candidates []candidate) {
	var ends []*ending
	for _, w := range candidates {
		out := &w.outcomes[i]
		if out.due > 0 {
			for name := range w.buckets { // the one with the hold
				if !slices.Contains(m.where[p.Op.Hold], name) {
					m.where[p.Op.Hold] = append(m.where[p.Op.Hold], name)
				}
				m.schedule(dueHold{out.due, name})
			}
		}
		if out.ended != nil {
			ends = append(ends, out.ended)
		}
	}
	switch {
	case len(ends) == 0:
		return
	case len(ends) < len(candidates):
		ends = append(ends, m.ends.recall(p.Op.Hold, m.now)...)
	}
	m.ends.add(p.Op.Hold, ends)
}
