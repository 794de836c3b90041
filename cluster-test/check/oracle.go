package check

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// oracle is a simple model of a shard. Sometimes the logs and answers don't tell the exact state of a bucket, so it
// keeps a list of the possible ones.
type oracle struct {
	shard    uint32
	now      uint64 // cluster time: the highest stamp so far
	offset   int64  // wall time minus cluster time; only fixed windows use it
	owned    [slotCount]bool
	memory   int64                     // the limit for buckets, or 0
	buckets  map[bucketName][]*bucket  // never empty; a nil element means that the bucket may not exist
	keys     map[string]int            // buckets by policy, without overflow buckets
	where    map[[16]byte][]bucketName // where holds with this id may have been made
	due      []dueHold                 // when holds may expire, the earliest first
	back     []returned                // refunds from expired reservations, until the replay collects them
	ends     endings
	ids      idMemory
	sessions sessionMemory
}

func newOracle(shard uint32) *oracle {
	return &oracle{
		shard: shard, buckets: map[bucketName][]*bucket{}, keys: map[string]int{}, where: map[[16]byte][]bucketName{},
		ends: endings{}, ids: idMemory{}, sessions: sessionMemory{},
	}
}

// advance sets the cluster time.
func (o *oracle) advance(stamp uint64) { o.now = max(o.now, stamp) }

func (o *oracle) instant() instant {
	return instant{now: o.now, wall: min(max(0, int64(min(o.now, maxWall))+o.offset), maxWall)}
}

// maxPossible is how many possible states are tried.
const maxPossible = 64

// verdict is the kind of an outcome.
type verdict uint8

const (
	failed      verdict = iota // nothing changed
	denied                     // nothing changed
	allowed                    // a take or a new hold
	peeked                     // a peek
	refunded                   // a refund
	wasReset                   // a reset
	synced                     // a sync
	settled                    // a hold
	renewed                    // a permit
	repeated                   // the request id is known: nothing changed
	replayed                   // the session's number is known: nothing changed
	holdRetried                // a retry of a hold operation: nothing changed
)

func (v verdict) String() string {
	return [...]string{
		"refused", "denied", "allowed", "told", "refunded", "reset", "synced", "settled", "renewed", "repeated", "replayed", "known",
	}[v]
}

// decided reports whether the operation was decided at this place, so that a request must explain it.
func (v verdict) decided() bool { return v != failed && v < repeated }

// outcome is a possible result of an operation.
type outcome struct {
	verdict verdict
	code    api.Code // of a failure
	answer  *Answer  // the expected answer, without its Commit; nil for a reset
	first   *place   // the original, if this is a retry

	due   uint64     // when the hold that it makes or renews expires
	ended *ending    // what is remembered of the hold that it ends
	in    bucketName // of an overflow bucket that it uses
	lease *hold      // the lease that it ends
	back  int64      // tokens returned by the hold that it ends
}

func fail(code api.Code) outcome { return outcome{verdict: failed, code: code} }

// own sets the slots of the shard.
func (o *oracle) own(ranges []slotRange) {
	o.owned = [slotCount]bool{}
	for _, r := range ranges {
		for s := int(r.from); r.shard == o.shard && s <= int(r.to); s++ {
			o.owned[s] = true
		}
	}
}

// begin does what the store does before the operations of an entry.
func (o *oracle) begin(e *logEntry) {
	o.advance(e.stamp)
	switch e.kind {
	case entryOwn:
		o.own(e.own)
	case entryClock:
		o.offset = e.offset
	case entryMemory:
		o.memory = e.memory
	case entryTick:
		o.expire(settledTick)
	case entryTakes:
		most := settledEntry
		for i := range e.groups {
			most += settledOp * len(e.groups[i].ops)
		}
		o.expire(most)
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
func (o *oracle) validate(op *logOp) api.Code {
	charges := op.kind == Take || op.kind == Refund || op.makesHold() || op.kind == Sync
	switch {
	case len(op.key) < 1 || len(op.key) > api.MaxKey,
		charges && (op.cost < 1 && op.kind != Sync || op.cost > api.MaxCost),
		op.makesHold() && (op.ttl < 1 || op.ttl > api.MaxTTL || slotInID(op.hold) != op.set.slot(op.key)),
		op.kind == Lease && (op.need < 1 || op.need > op.cost || op.requestID != ""),
		len(op.requestID) > api.MaxRequestID,
		op.requestID != "" && !charges:
		return api.InvalidRequest
	case !o.owned[op.set.slot(op.key)]: // "An operation on a slot that the shard does not own is refused"
		return api.NotLeader
	}
	return ""
}

// candidate is a possible result of an operation or an atomic group, with the new states of the buckets.
type candidate struct {
	outcomes []outcome              // of the operations
	buckets  map[bucketName]*bucket // as they are afterwards, if they changed
}

// apply returns the possible results of a single operation.
func (o *oracle) apply(op *logOp) []candidate {
	one := func(out outcome) []candidate { return []candidate{{outcomes: []outcome{out}}} }
	if op.actsOnHold() {
		return o.act(op)
	}
	if code := o.validate(op); code != "" {
		return one(fail(code))
	}
	// "The same id again returns the first decision [...]. The same id with
	// another policy, key or cost is 422 request-id-reused."
	if first, code := o.ids.recall(op, o.now); code != "" {
		return one(fail(code))
	} else if first != nil {
		return one(outcome{verdict: repeated, first: first})
	}
	if op.set.refusal != "" {
		return one(fail(op.set.refusal))
	}
	if !op.set.off && op.price().misnames(op.set, price{}) {
		return one(fail(api.InvalidRequest))
	}
	var candidates []candidate
	for _, name := range o.names(op, 0) {
		if op.makesHold() {
			switch may, sure := o.idUsedElsewhere(op, name); {
			case sure:
				candidates = append(candidates, one(fail(api.RequestIDReused))...)
				continue
			case may:
				candidates = append(candidates, one(fail(api.RequestIDReused))...)
			}
		}
		candidates = append(candidates, o.candidatesFor(op, name)...)
	}
	return candidates
}

// candidatesFor returns the results for each possible state of the bucket.
func (o *oracle) candidatesFor(op *logOp, name bucketName) (candidates []candidate) {
	ends := []*ending{nil}
	if op.makesHold() {
		ends = o.ends.recall(op.hold, o.now)
		if h, sure := o.holdInOtherBucket(op, name); sure {
			ends = []*ending{{of: *h}}
		} else if h != nil {
			ends = append(ends, &ending{of: *h})
		}
	}
	at := o.instant()
	for _, stored := range o.stored(name) {
		for _, e := range ends {
			for i, b := range possible(stored, op.set, at) {
				if i > 0 { // the store had dropped it
					stored = nil
				}
				b.adopt(op.set)
				for _, b := range o.join(b) {
					out, changed := decide(op, b, e)
					out.use(name)
					after := stored
					switch {
					case op.kind == Reset: // "It takes the bucket's reservations and permits along"
						after = nil
					case changed:
						after = b
					case op.makesHold():
						after = stored.withHolds(b.holds, at)
					}
					candidates = append(candidates, candidate{outcomes: []outcome{out}, buckets: map[bucketName]*bucket{name: after}})
					if !changed && out.due > 0 && stored != nil && len(stored.holds) == 0 && b.full() {
						// The store keeps a full bucket with holds, unless it dropped the bucket before.
						after = (*bucket)(nil).withHolds(b.holds, at)
						candidates = append(candidates, candidate{outcomes: []outcome{out}, buckets: map[bucketName]*bucket{name: after}})
					}
				}
			}
		}
	}
	return candidates[:min(len(candidates), maxPossible)]
}

// stored returns the possible states of a bucket.
func (o *oracle) stored(name bucketName) []*bucket {
	if l := o.buckets[name]; l != nil {
		return l
	}
	return []*bucket{nil}
}

// set replaces the possible states of a bucket.
func (o *oracle) set(name bucketName, states []*bucket) {
	states = o.split(states)
	_, had := o.buckets[name]
	has := len(states) > 1 || states[0] != nil
	if has {
		o.buckets[name] = states
	} else {
		delete(o.buckets, name)
	}
	if has != had && name.key[0] != 0 {
		if has {
			o.keys[name.policy]++
		} else {
			o.keys[name.policy]--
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
func (o *oracle) settle(ops []*place, candidates []candidate) {
	for i, p := range ops {
		o.remember(p, i, candidates)
	}
	if len(candidates) == 1 {
		for name, b := range candidates[0].buckets {
			o.set(name, []*bucket{b})
		}
		return
	}
	after := map[bucketName][]*bucket{}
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
				possible = o.stored(name)
			}
			for _, b := range possible {
				after[name] = addState(after[name], b)
			}
		}
	}
	for name, states := range after {
		o.set(name, states)
	}
}

// remember records how operation i changes a hold.
func (o *oracle) remember(p *place, i int, candidates []candidate) {
	var ends []*ending
	for _, w := range candidates {
		out := &w.outcomes[i]
		if out.due > 0 {
			for name := range w.buckets { // the one with the hold
				if !slices.Contains(o.where[p.op.hold], name) {
					o.where[p.op.hold] = append(o.where[p.op.hold], name)
				}
				o.schedule(dueHold{out.due, name})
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
		ends = append(ends, o.ends.recall(p.op.hold, o.now)...)
	}
	o.ends.add(p.op.hold, ends)
}

// decide applies an operation to a bucket, and reports whether the levels changed. e is the ending of the operation's
// hold, or nil.
func decide(op *logOp, b *bucket, e *ending) (out outcome, changed bool) {
	switch op.kind {
	case Take:
		if b.set.off { // "a take passes, and nothing is charged"
			a := b.describe(b.scarcest(), 0)
			a.Allowed = true
			return outcome{verdict: allowed, answer: a}, false
		}
		if b.set.permits { // since an edit: "used through permits only"
			return fail(api.PermitRequired), false
		}
		if op.overdraw && b.overdraw(op.price()) {
			// The reported wait caps cost at the smallest burst, even if that limit has its own cost.
			return b.refuse(price{min(op.cost, b.set.minBurst), op.costs}, 0), true
		}
		// "cost-exceeds-burst: could never pass"
		if op.price().exceedsBurst(b.set) && b.set.shadow {
			a := b.describe(b.scarcest(), 0)
			a.Allowed, a.Shadowed = true, true
			return outcome{verdict: allowed, answer: a}, false
		}
		if op.price().exceedsBurst(b.set) {
			return fail(api.CostExceedsBurst), false
		}
		// "A take is charged to all of them or to none. A denial spends nothing
		// and changes nothing."
		wait, ok := b.borrow(op.price(), op.maxWait)
		if !ok {
			return b.refuse(op.price(), op.maxWait), false
		}
		a := b.describe(b.scarcest(), 0)
		a.Allowed, a.WaitMS = true, millis(wait)
		return outcome{verdict: allowed, answer: a}, true
	case Reserve, Acquire:
		return decideHold(op, b, e)
	case Lease:
		return decideLease(op, b, e)
	case Sync:
		return decideSync(op, b)
	case Peek: // "the bucket's state"; when a take of 1 would pass
		return outcome{verdict: peeked, answer: b.describe(b.scarcest(), 1)}, false
	case Refund: // "give tokens back (never above the burst)"
		var given []int64
		for i, v := range b.levels {
			l := &b.set.limits[i]
			given = append(given, l.giveBack(v, b.at, op.price().of(l))-l.clamp(v, b.leased()))
			changed = changed || given[i] > 0
		}
		binding := b.scarcest()
		a := b.describe(binding, 1)
		a.Refunded = given[binding] // "tokens given back to the limit that binds"
		return outcome{verdict: refunded, answer: a}, changed
	default: // "forget the bucket"
		return outcome{verdict: wasReset}, true
	}
}

// refuse answers a take that exceeds a limit.
func (b *bucket) refuse(cost price, maxWait int64) outcome {
	out := outcome{verdict: denied, answer: b.deny(cost, maxWait)}
	if b.set.shadow { // "a denial becomes allowed, shadowed"
		out.verdict, out.answer.Allowed, out.answer.Shadowed = allowed, true, true
	}
	return out
}

// overdraw charges a take only if it exceeds a limit, and reports whether it does. "The bucket may go below
// zero, by at most its burst", but "a fixed window stops at zero".
func (b *bucket) overdraw(cost price) (over bool) {
	over = !b.admits(cost)
	for i := 0; over && i < len(b.levels); i++ {
		l := &b.set.limits[i]
		floor := max(-l.burst, l.burst-maxNumber)
		if l.algorithm == wire.FixedWindow {
			floor = 0
		}
		if room := b.left(i) - floor; room > 0 && cost.of(l) > 0 {
			l.spend(b.levels[i], b.at, min(cost.of(l), room), 0)
		}
	}
	return over
}
