package check

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// place is an operation in a shard's log, with its result.
type place struct {
	shard   uint32
	index   uint64
	offset  uint32
	time    uint64 // cluster time
	at      instant
	op      *logOp
	verdict verdict
	// It was appended between early and late, by the recorder's clock.
	early, late int64
	// maybe means that we can't know whether it was decided, because that depends on which buckets the store had
	// dropped.
	maybe   bool
	group   []*place   // the atomic group that it belongs to, or nil
	of      bucketName // of the hold that op acts on, if that is known
	in      bucketName // of an overflow bucket that was charged
	lease   *hold      // the lease that op ends, or nil
	back    int64      // the most tokens that the hold returned to any limit
	granted int64      // what a lease got
	// expired lists the tokens that reservations returned between the previous place and this one.
	expired []returned
	// owner is the index of the operation whose answer names this place, or -1.
	owner int
}

func (p *place) String() string {
	return fmt.Sprintf("shard %d, index %d, offset %d", p.shard, p.index, p.offset)
}

// name returns the bucket of an operation that isn't about a hold.
func (p *place) name() bucketName { return cmp.Or(p.in, p.op.name()) }

// describe describes the operation and its place.
func (p *place) describe() string {
	id := ""
	if p.op.requestID != "" {
		id = fmt.Sprintf(" id %q", p.op.requestID)
	}
	if p.op.makesHold() || p.op.actsOnHold() {
		id += fmt.Sprintf(" hold %x", p.op.hold)
	}
	return fmt.Sprintf("%s of %d on %q under %s%s, %s at %s", p.op.kind, p.op.cost, p.op.key, p.op.set, id, p.verdict, p)
}

// commitKey is a place in an answer.
type commitKey struct {
	shard  uint32
	index  uint64
	offset uint32
}

// replay replays a shard's log with the oracle.
type replay struct {
	c      *checker
	o      *oracle
	places []*place // in the order of the log
}

// run stops at an entry that it can't read, because the state is unknown from there on.
func (rp *replay) run(log *groupLog) {
	for _, e := range log.entries {
		d, err := decode(e.Data, rp.c.sets)
		if err == nil && d.kind == entryCatalog {
			err = fmt.Errorf("its kind is %d, one of the catalog", d.kind)
		}
		if err != nil {
			rp.c.report.add(BadEntry, "index %d of shard %d: %v", e.Index, log.group, err)
			return
		}
		// "A stamp behind the last applied one counts as the last applied one."
		if d.stamp < rp.o.now {
			rp.c.report.Clamped++
		}
		rp.o.begin(d)
		offset := uint32(0)
		for i := range d.groups {
			rp.group(&d.groups[i], e.Index, offset)
			offset += uint32(len(d.groups[i].ops))
		}
		rp.stale(e.Index)
	}
}

func (rp *replay) group(g *logGroup, index uint64, offset uint32) {
	places := make([]*place, len(g.ops))
	for i := range g.ops {
		places[i] = &place{
			shard: rp.o.shard, index: index, offset: offset + uint32(i), time: rp.o.now,
			at: rp.o.instant(), op: &g.ops[i], late: Forever, owner: -1,
		}
	}
	for _, p := range places {
		p.op.source = rp.c.in.Sources[api.Commit{Shard: p.shard, Index: p.index, Offset: p.offset}]
		for _, at := range rp.c.byPlace[commitKey{p.shard, p.index, p.offset}] {
			p.op.source = sourceOf(rp.c.h.Ops[at].Answer)
		}
	}
	places[0].expired, rp.o.back = rp.o.back, nil
	rp.places = append(rp.places, places...)
	inQuota := func(p *place) bool {
		return !rp.c.in.OverQuota[api.Commit{Shard: p.shard, Index: p.index, Offset: p.offset}]
	}
	if g.seq != 0 {
		s, first, code := rp.o.sessions.begin(g, rp.o.now)
		if first != nil || code != "" {
			rp.unapplied(places, first, code)
			return
		}
		if slices.ContainsFunc(places, inQuota) {
			s.first[g.seq] = places[0]
		}
	}
	if g.atomic && !inQuota(places[0]) {
		rp.unapplied(places, nil, api.TooManyRequests)
		return
	}
	if g.atomic {
		for _, p := range places {
			p.group = places
		}
		rp.settle(places, rp.o.applyAtomic(g.ops))
		return
	}
	for i, p := range places {
		if !inQuota(p) {
			rp.unapplied(places[i:i+1], nil, api.TooManyRequests)
			continue
		}
		rp.settle(places[i:i+1], rp.o.apply(p.op))
	}
}

// unapplied adds the places of a group that was not applied, because it repeats the one at first, or because its
// caller is over its quota.
func (rp *replay) unapplied(places []*place, first *place, code api.Code) {
	for _, p := range places {
		if first != nil {
			p.verdict = replayed
		}
		for _, at := range rp.claims(p) {
			op := &rp.c.h.Ops[at]
			if first != nil {
				rp.c.report.add(DoubleCharge, "%s was decided at %s, but it repeats the request at %s", op.describe(at), p, first)
			} else {
				rp.c.report.add(OtherPlace, "%s was told %s, but there it was rejected: %s", op.describe(at), p, code)
			}
		}
	}
}

// settle compares the possible results with the answers, and continues with those that agree.
func (rp *replay) settle(places []*place, candidates []candidate) {
	claims := make([][]int, len(places))
	for i, p := range places {
		claims[i] = rp.claims(p)
	}
	agree := candidates
	if len(candidates) > 1 {
		agree = slices.DeleteFunc(slices.Clone(candidates), func(w candidate) bool { return rp.differs(places, claims, w) != nil })
	}
	if len(agree) == 0 {
		agree = candidates
	}
	for i, p := range places {
		out := agree[0].outcomes[i]
		p.verdict, p.in = out.verdict, out.in
		if p.op.kind == Lease && out.answer != nil {
			p.granted = out.answer.Granted
		}
		if p.op.actsOnHold() {
			p.back, p.lease = out.back, out.lease
			for name := range agree[0].buckets {
				p.of = name
			}
		}
		for _, w := range agree[1:] {
			if a := w.outcomes[i].answer; a != nil {
				p.granted = max(p.granted, a.Granted)
			}
			p.back = max(p.back, w.outcomes[i].back)
			p.maybe = p.maybe || w.outcomes[i].verdict.decided() != out.verdict.decided()
		}
	}
	for _, err := range rp.differs(places, claims, agree[0]) {
		rp.c.report.add(err.Kind, "%s", err.Text)
	}
	rp.o.settle(places, agree)
	for _, p := range places {
		if (p.verdict.decided() || p.verdict == holdRetried) && p.op.requestID != "" {
			rp.o.ids.add(p)
		}
	}
}

// claims returns the operations whose answer names a place, and makes the first one its owner. It reports answers that
// belong to another operation.
func (rp *replay) claims(p *place) (claims []int) {
	for _, at := range rp.c.byPlace[commitKey{p.shard, p.index, p.offset}] {
		op := &rp.c.h.Ops[at]
		rp.c.placed[at] = p
		if !op.is(p.op) {
			rp.c.report.add(OtherPlace, "%s was told the place of another operation, a %s", op.describe(at), p.describe())
			continue
		}
		if p.owner < 0 || rp.c.h.Ops[p.owner].Answer.Duplicate {
			p.owner = at
		}
		claims = append(claims, at)
	}
	return claims
}

// differs returns the differences between the answers and a possible result.
func (rp *replay) differs(places []*place, claims [][]int, w candidate) (wrong []Violation) {
	for i, p := range places {
		out := &w.outcomes[i]
		for _, at := range claims[i] {
			op := &rp.c.h.Ops[at]
			switch {
			case out.verdict == repeated && !op.Answer.Duplicate:
				wrong = append(wrong, Violation{DoubleCharge, fmt.Sprintf(
					"%s was decided at %s, but its request id was already decided at %s",
					op.describe(at), p, out.first)})
			case out.answer == nil,
				out.verdict == holdRetried && !op.Answer.Duplicate,
				out.verdict != holdRetried && op.Answer.Duplicate && op.RequestID == "":
				wrong = append(wrong, Violation{OtherPlace, fmt.Sprintf("%s was told %s, but there it was %s %s",
					op.describe(at), p, out.verdict, out.code)})
			default:
				if diff := op.Answer.differs(out.answer, p.time, op.Kind == Peek); diff != "" {
					wrong = append(wrong, Violation{WrongAnswer, fmt.Sprintf("%s at %s: %s", op.describe(at), p, diff)})
				}
			}
		}
	}
	return wrong
}

// stale checks the stale peeks after the entry at index.
func (rp *replay) stale(index uint64) {
	for _, at := range rp.c.staleAt[staleKey{rp.o.shard, index}] {
		op := &rp.c.h.Ops[at]
		rp.c.placed[at] = &place{owner: at}
		if diff := rp.differsStale(op); diff != "" {
			rp.c.report.add(WrongAnswer, "%s, stale as of shard %d, index %d: %s", op.describe(at), rp.o.shard, index, diff)
		} else {
			rp.c.report.Answers++
		}
	}
}

// differsStale returns how a stale peek differs from all possible states of its bucket, or "".
func (rp *replay) differsStale(op *Op) string {
	set := rp.c.setAt(op.Policy, op.Key, op.Answer.Revision)
	if set == nil {
		if op.inline() || !rp.c.catalog.seen {
			return "" // limits that no log shows
		}
		return fmt.Sprintf("policy_revision is %d, which never existed", op.Answer.Revision)
	}
	var diff string
	name := set.bucket(op.Key)
	if op.overflowed() {
		name = overflowName(set, op.Key)
	}
	for _, stored := range rp.o.stored(name) {
		for _, b := range possible(stored, set, rp.o.instant()) {
			b.adopt(set)
			for _, b := range rp.o.join(b) {
				out, _ := decide(&logOp{kind: Peek, set: set, key: op.Key}, b, nil)
				out.answer.Source = op.Answer.Source
				diff = op.Answer.differs(out.answer, rp.o.now, true)
				if diff == "" {
					return ""
				}
			}
		}
	}
	return diff
}

// differs returns how a differs from the oracle's answer, or "". list means that a must list all limits.
func (a *Answer) differs(want *Answer, time uint64, list bool) string {
	for _, f := range []struct {
		name      string
		got, want any
	}{
		{"source", sourceOf(a), sourceOf(want)},
		{"allowed", a.Allowed, want.Allowed},
		{"policy_revision", a.Revision, want.Revision},
		{"limit", a.Limit, want.Limit},
		{"remaining", a.Remaining, want.Remaining},
		{"retry_after_ms", a.RetryAfterMS, expectedMillis(a.RetryAfterMS, want.RetryAfterMS)},
		{"reset_after_ms", a.ResetAfterMS, expectedMillis(a.ResetAfterMS, want.ResetAfterMS)},
		{"refunded", a.Refunded, want.Refunded},
		{"granted", a.Granted, want.Granted},
		{"committed", a.Committed, want.Committed},
		{"given back", a.Given, want.Given},
		{"charged", a.Charged, want.Charged},
		{"wait_ms", a.WaitMS, want.WaitMS},
		{"shadowed", a.Shadowed, want.Shadowed},
		{"time_ns", a.Commit.TimeNS, time},
	} {
		if f.got != f.want {
			return fmt.Sprintf("%s is %v, want %v", f.name, f.got, f.want)
		}
	}
	if !bytes.Equal(a.Hold, want.Hold) {
		return fmt.Sprintf("the id of the hold is %x, want %x", a.Hold, want.Hold)
	}
	// "limits lists every limit when the policy has more than one"
	if len(a.Limits) == 0 && len(want.Limits) == 1 && !list {
		return ""
	}
	if !slices.EqualFunc(a.Limits, want.Limits, func(x, y api.LimitState) bool {
		y.RetryAfterMS, y.ResetAfterMS = expectedMillis(x.RetryAfterMS, y.RetryAfterMS), expectedMillis(x.ResetAfterMS, y.ResetAfterMS)
		return x == y
	}) {
		return fmt.Sprintf("limits is %v, want %v", a.Limits, want.Limits)
	}
	return ""
}

// longestMS is the longest time.Duration, 292 years, in milliseconds.
const longestMS = math.MaxInt64/1_000_000 + 1

// expectedMillis returns the expected time for an answer of got. The Go client can't return times above longestMS.
func expectedMillis(got, want int64) int64 {
	if got == longestMS {
		return min(want, longestMS)
	}
	return want
}
