package decide

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// request decides operations that are applied together or not at all: a single operation, the budgets of one request,
// or the takes of an atomic batch. It judges each operation on a draft (a working copy) of its bucket, and charges
// nothing unless all of them can be committed.
//
//   - If several operations use the same bucket or pool, each sees the charges of the earlier ones. For example, an
//     atomic batch with two takes of 3 tokens is denied if their bucket has 5 left.
//   - If one operation is denied, all are, and the results show the limits as they were before the request. An overdraw
//     is the exception: it is charged to every budget, regardless of which one denied it.
//   - If one operation fails, all do, and those without a problem of their own report the first problem. If the shard
//     doesn't own one of the slots, they all report that problem, so that the caller reroutes them together.
//   - Request IDs are saved with the results. If every operation is a retry, each receives its original result. If only
//     some are retries, or an ID occurs twice, they all fail.
type request struct {
	*Decider
	batch  *atomicBatch // nil unless the request is an atomic batch
	steps  []step
	drafts drafts

	isGroup   bool // an atomic batch or a request with budgets, rather than a single operation
	quota     int  // bytes of a group's new IDs and holds, which must all fit in the caller's share of memory
	withdrawn bool // a step of a group was denied, so the others charge nothing either

	judgesAgain bool // see commitOnOverflow
}

// atomicBatch is the additional state of a request that is an atomic batch. These rules also apply to it:
//
//   - It may contain only takes. Their Costs and Overdraw are ignored; package limiter rejects them.
//   - Together, the takes on one bucket or pool must not cost more than its burst.
//   - After a denial, each binding limit's RetryAfter is the longest wait in the batch, after which the whole batch
//     passes unless other callers take tokens. If one take must wait 1 s and another 5 s, both report 5 s.
type atomicBatch struct {
	requestIDs   map[string]bool
	ifDenied     []bucket.Result // for each step, its result if the batch is denied
	retryAfterUS uint64          // the longest wait among the denied takes, in microseconds
}

// step is one operation of a request, along with its intermediate results.
type step struct {
	progress
	accounting.Take // also used for holds
	res             bucket.Result
	moved           bucket.PerLimit // what a refund or a sync has charged each limit; see bucket.Bucket.MeasureForAccounting
}

// progress is the part of a step that is zeroed for each request. The other fields are reused to avoid allocations, and
// are always written before they are read.
type progress struct {
	op      *bucket.Op
	index   int          // in request.steps
	problem *api.Problem // set if the operation has failed
	draft   *draft       // nil if admit has already produced the result

	isRetry     bool             // it repeats a request ID, or the operation that created a hold
	charges     bool             // its draft has changed
	lacks       bool             // its own denial keeps the others from being charged
	startsBlock bool             // its own denial blocks its key
	exhausted   bucket.LimitMask // the limits that have denied it
	soonestUS   uint64           // if denied, its wait in microseconds should leases be returned unspent
}

// run decides ops by admitting and judging each one, and then committing them together. When it returns, every step has
// either a problem or a result. The memory of r is reused by the next call.
func (r *request) run(ops []bucket.Op) {
	r.begin(ops)
	if r.isGroup {
		if problem := checkBudgets(ops); problem != nil {
			r.failUnlessRetry(problem)
			return
		}
	}
	for i := range r.steps {
		s := &r.steps[i]
		s.problem = r.admit(s)
		if s.problem == nil && s.draft != nil {
			s.problem = r.judge(s)
		}
	}
	if r.isGroup {
		r.judgeGroup(ops)
	}
	if r.steps[0].problem == nil { // a failure spreads to every step, so checking the first is enough
		r.noteSoonerRetry()
		r.commitAll()
	}
	r.drafts.release(r.Store)
}

func (r *request) begin(ops []bucket.Op) {
	r.isGroup = r.batch != nil || ops[0].IsBudget()
	r.quota, r.withdrawn = 0, false
	if len(r.steps) != len(ops) {
		r.steps = slices.Grow(r.steps[:0], len(ops))[:len(ops)]
	}
	for i := range r.steps {
		s := &r.steps[i]
		s.progress = progress{}
		s.op, s.index = &ops[i], i
		s.res.Reset()
	}
}

// forgetEntry drops the steps' references to the log entry's bytes, so that the entry can be freed.
func (r *request) forgetEntry() {
	steps := r.steps[:cap(r.steps)]
	for i := range steps {
		steps[i].Ask.Price, steps[i].Verdict.Price = bucket.Price{}, bucket.Price{}
	}
}

func (r *request) failAll(problem *api.Problem) {
	for i := range r.steps {
		r.steps[i].problem = problem
	}
}

// answer adds the results to the reply.
func (r *request) answer() {
	for i := range r.steps {
		if s := &r.steps[i]; s.problem != nil {
			r.reply.addProblem(s.problem, 1)
		} else {
			r.reply.add(&s.res)
		}
	}
}

// view returns the draft of s as its operation sees it.
func (s *step) view() bucket.View { return s.viewOf(&s.draft.Bucket) }

func (s *step) viewOf(b *bucket.Bucket) bucket.View {
	return bucket.View{
		Bucket: b, Priority: s.op.Priority, IsShared: s.op.Budget.Index > 0 && s.draft.pausedFor == 0 || store.IsOverflowKey(b.Key),
		BlockedFor: s.draft.blockedFor, PausedFor: s.draft.pausedFor,
	}
}

// isForAccounting reports whether the take of s must be recorded or needs a receipt.
func (s *step) isForAccounting() bool {
	return s.res.Set.HasReceipts() || s.op.SharesReceipt || s.op.AsksForTurn() && s.Verdict.Outcome == bucket.Passed
}

// uncharged is like view, but without the charges of a group.
func (s *step) uncharged() bucket.View { return s.viewOf(&s.draft.before) }

// beginResult initializes res with a status and the fields that identify b's limit set and overflow state.
func beginResult(res *bucket.Result, status wire.Status, b *bucket.Bucket) {
	res.Status, res.Edition, res.Overflow = status, b.Edition, store.IsOverflowKey(b.Key)
}
