package decide

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// In formats 1 to 4, a group and a lone operation differ in a few details that nobody has chosen. Callers hardly notice,
// but the replies and the snapshots depend on them, so they are frozen with those formats. Format 5 keeps them.
//
// This file decides where they apply. The rest of the package only carries them out: see atOnce in commit.go, and the fields
// that point here.

// commitsAtOnce reports whether all steps of a group commit together, rather than one by one. Its blocks and edits then
// come first; see [request.beginAtOnce]. Its denials warn by what the key had used before it, and format 3 counts its
// takes for each bucket rather than for each step.
func (r *request) commitsAtOnce() bool {
	return r.isGroup && (r.withdrawn || r.hasPlainTakes())
}

// hasPlainTakes reports whether a group consists of takes that don't overdraw.
func (r *request) hasPlainTakes() bool {
	op := r.steps[0].op
	return r.batch != nil || op.Kind == wire.Take && !op.Overdraw
}

// beginAtOnce starts the blocks of a group, and saves its edits without its charges. A lone operation does both after it is
// charged, which matters if memory is short, and for the numbers in a warning.
func (r *request) beginAtOnce() {
	hasPlainTakes := r.hasPlainTakes()
	for i := range r.steps {
		s := &r.steps[i]
		if !s.lacks && !hasPlainTakes { // such a step is withdrawn without a trace, even if shadow mode has denied it
			s.startsBlock, s.exhausted = false, 0
		}
		if s.startsBlock {
			r.startBlock(s)
		}
		if s.res.Overflow { // it has been counted already, so the sweep goes twice as far
			r.Store.NewBuckets++
		}
	}
	for _, d := range r.drafts.list {
		r.Accounts.SaveIfEdited(&d.before)
	}
}

// Two budgets can share only an overflow bucket. If they commit one by one, their first verdicts there only say whether the
// request is withdrawn, and count even a hold that shadow mode doesn't charge. Each is then judged again, under the limits
// that the last of them has brought.

// assumeOnOverflow lets later budgets see a hold that is granted without a charge.
func (r *request) assumeOnOverflow(s *step) {
	if r.isGroup && s.res.Overflow && !r.judgesAgain {
		s.view().AssumeHold(&s.Ask)
	}
}

// commitOnOverflow is like [request.commitAlone], but first replaces the verdict.
func (r *request) commitOnOverflow(s *step) {
	d := s.draft
	if !d.isRestarted {
		d.CopyFrom(&d.before)
		d.isRestarted = true
	}
	s.progress = progress{op: s.op, index: s.index, draft: d, isRetry: s.isRetry}
	s.res.Reset()
	r.judgesAgain = true
	_ = r.judge(s) // all that use the bucket have the same limits and the same cost, and none has failed
	r.judgesAgain, r.withdrawn = false, false

	r.commitAlone(s)
	if s.charges && s.op.Kind.MakesHold() {
		r.Store.AttachPermits(&d.Bucket) // saving has cleared them
	}
}

// recheckBlock sets for how long op's key is blocked under the limits of a draft that a group may share, and returns d.
// A lone operation goes by the limits of the key's own bucket, even if it then gets an overflow bucket that has newer ones.
func (r *request) recheckBlock(d *draft, op *bucket.Op) *draft {
	d.blockedFor, d.pausedFor = r.Accounts.BlockedFor(op, d.Set), r.Accounts.PausedFor(op, d.Set)
	return d
}

// fitsShare reports whether op's caller has room for some more bytes. A group adds up all that it needs, but a lone hold
// with a request id needs room only for the larger of the two.
func (r *request) fitsShare(op *bucket.Op, bytes int) bool {
	if r.judgesAgain {
		return true
	}
	if r.isGroup {
		r.quota += bytes
		bytes = r.quota
	}
	return r.CallerMemory.Fits(op.Caller, bytes)
}

// mayAddAdHoc reports whether op fails if inline limits have no memory left. A peek needs none, but fails in a group.
func (r *request) mayAddAdHoc(op *bucket.Op) bool { return op.Kind != wire.Peek || r.isGroup }

// countsAsPermit reports whether a reservation or a permit can count against a concurrency limit. Clients of format 1 can
// say that theirs must not, which a group ignores.
func (r *request) countsAsPermit(op *bucket.Op) bool {
	return op.Kind != wire.Reserve || !op.Hold.NoPermit || r.isGroup
}
