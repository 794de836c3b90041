// Package decide applies the batches of a log entry to a shard, and writes their replies.
//
// A take is decided in three steps:
//
//	admit.go    detects errors and retries, and loads the key's bucket
//	judge.go    reaches a verdict on a draft of that bucket, without changing the shard
//	commit.go   saves the levels, and then does the accounting
//
// request.go runs these steps. A single take, a hold, a multi-budget request and an atomic batch differ only in how
// many verdicts they commit. Peeks, refunds and syncs follow the same path because they need the same bucket.
// shortcut.go is a fast path for the most common kind of take, and TestTheShortcutChangesNothing verifies that it gives
// the same answers. No operation is judged twice, except for some budgets that share an overflow bucket; see
// group_commit.go.
//
// These files explain the other rules:
//
//	budgets.go       requests with several budgets
//	group_commit.go  unintended behavior that released formats must preserve
//	holds.go         renewing and ending reservations, permits and leases
//	recall.go        retries whose keys have moved to another slot
//	reset.go         resets; import.go sets what a key has used
//
// It follows the rules of package fsm: it is deterministic, and its constants and messages are part of the format.
package decide

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// Decider applies operations to the store and the accounts of one shard. It owns the answers that the shard
// remembers for retries.
type Decider struct {
	RequestIDs *retries.IDs
	Sessions   *retries.Sessions
	Settled    *holds.SettledLog

	// SoonerRetries has waits in microseconds, by the offset of an operation; see sooner.go. The caller resets it.
	SoonerRetries map[uint32]uint64

	Config

	// The rest is memory that is reused, to save allocations.
	reply      replyWriter
	ahead      lookahead
	request    request       // for all but atomic batches, which can be large
	result     bucket.Result // for applyOutsideRequest
	bucket     bucket.Bucket // for operations outside a request, and the ends of holds
	settlement bucket.Settlement
}

// Config connects a decider to the other parts of its shard.
type Config struct {
	Shard        uint32
	Store        *store.Store
	Accounts     *accounting.Accounts
	Ledger       *ledger.Ledger // only to prefetch its rows
	CallerMemory *fair.Share    // that of the store's holds; saved answers count against it, too
	NoShortcut   bool           // for tests
}

// New returns a decider that remembers no answers.
func New(c Config) *Decider {
	d := &Decider{
		RequestIDs: retries.NewIDs(c.CallerMemory),
		Sessions:   retries.NewSessions(c.CallerMemory),
		Settled:    holds.NewSettledLog(c.CallerMemory),
		Config:     c,
	}
	d.request.Decider = d
	return d
}

// ApplyBatch applies a batch at the store's index and timestamp, and appends its reply to dst. It fails only if an
// operation is malformed.
func (d *Decider) ApplyBatch(dst []byte, in *Batch) (_ []byte, err error) {
	start := len(dst)
	session, stored, rejection := d.beginSession(in)
	if stored != nil {
		dst = append(dst, stored...)
		wire.MarkReplayed(dst[start:])
		return dst, nil
	}
	d.reply.begin(dst, in.N, d.position(in.Offset))
	switch {
	case rejection.Code != "":
		d.reply.addProblem(refused(rejection), in.N)
	case in.Recall:
		err = d.recall(in)
	case in.Atomic:
		err = d.applyAtomic(in)
	default:
		err = d.applyEach(in)
	}
	dst = d.reply.finish()
	if session != nil && err == nil {
		d.Sessions.SaveReply(session, in.Session.Seq, in.keys, dst[start:], d.Store.Format)
	}
	return dst, err
}

// beginSession is [retries.Sessions.Begin], except that a recall leaves the session as it is.
func (d *Decider) beginSession(in *Batch) (*retries.Session, []byte, retries.Rejection) {
	if in.Recall {
		return nil, d.Sessions.Reply(&in.Session, d.Store.Timestamp), retries.Rejection{}
	}
	return d.Sessions.Begin(&in.Session, in.CallerID, d.Store.Timestamp, d.Store.Format)
}

// Take decides a single take without a batch. The result is valid until the next call.
func (d *Decider) Take(e bucket.Edition, key string, cost int64) (*bucket.Result, *api.Problem) {
	ops := d.ahead.ops[:1]
	ops[0] = bucket.Op{Op: wire.Op{Kind: wire.Take, Key: key, Cost: cost}}
	ops[0].Locate(e)
	d.request.run(ops)
	s := &d.request.steps[0]
	return &s.res, s.problem
}

// forgetPerEntry is how many expired answers an entry removes, on top of one for each answer it can add.
const forgetPerEntry = 1024

// Expire settles at most budget expired holds, the oldest first, and removes expired answers.
func (d *Decider) Expire(budget int) {
	st := d.Store
	for range budget {
		h := st.Holds.FirstExpired(st.Timestamp)
		if h == nil {
			break
		}
		d.ExpireHold(h)
	}
	budget += forgetPerEntry
	d.RequestIDs.Expire(st.Timestamp, budget, func(l retries.Limits) { st.Sets.Unref(st.Sets.Get(l.SetID)) })
	d.Sessions.Expire(st.Timestamp, budget)
	d.Settled.Expire(st.Timestamp, budget)
}

// position returns where an operation is in the log. offset is its number in the entry.
func (d *Decider) position(offset uint32) api.Commit {
	return api.Commit{Shard: d.Shard, Index: d.Store.Index, Offset: offset, TimeNS: d.Store.Timestamp}
}
