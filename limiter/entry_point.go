package limiter

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// Options control how [Limiter.Do] handles a front end's batch. No option extends the caller's permissions.
type Options struct {
	// NoForward makes Do return [api.NotLeader] with the leader's address instead of forwarding the batch. If there is
	// no leader, Do returns [api.NoLeader] immediately.
	NoForward bool
	// ErrorsAsResults makes Do report a failure as the result of each operation, even if the whole
	// batch failed. [api.NotLeader] and the failure of an atomic batch are still errors.
	ErrorsAsResults bool
	// Hints attaches the batch's policies to the error returned during an outage. The Go client needs them to apply
	// their on_unavailable settings and to route the keys of policies with a pool.
	Hints bool
	// Reserved indicates that the front end has already called [Limiter.Reserve] for this request.
	Reserved bool
	// Began is the request's arrival time, from which its latency is measured. It defaults to the current time.
	Began time.Time
	// IsAbandoned makes Do record the batch as failed with [ErrAbandoned], instead of deciding it.
	IsAbandoned bool
	// StaleAge, if not nil, makes Do answer a single peek from this node's own replica, without involving the leader.
	// Do sets it to the time since this node last heard from the leader.
	StaleAge *time.Duration
	// WantsHeld makes a stale peek report [wire.Result.Held], in which case the peek does need the leader.
	WantsHeld bool
	AfterMS   uint32 // see [wire.Op]
	// Refused makes some administrative operations fail. It can be nil.
	Refused Refusals

	origin        origin
	forbidden     forbidden
	expectedShard uint32 // for a forwarded batch: the shard that the other node expects this one to lead
}

// Do is the entry point for every caller's operations. It authorizes who, enforces the caller's share of the node's
// resources, decides b and records the results. It returns the encoded reply (see [wire.DecodeReply]), which has one
// result per operation, in order.
//
// b must be well-formed, as returned by [wire.DecodeBatch]. Do validates the values of its operations and modifies only
// its CallerID. The log may still read b after a failure, so the caller must not reuse its memory.
//
// If the batch fits in one log entry of one shard and that entry fails, Do returns the failure as its error, unless
// Options.ErrorsAsResults is set. If the batch needs several entries, or some of its takes were served from memory, Do
// reports the failure in the results of the affected operations instead, so that the caller never repeats an operation
// that was charged. For example, if a batch spans two shards and one has no leader, only that shard's operations fail.
// An atomic batch, or one that belongs to a session, always goes into a single entry.
//
// If ctx has no deadline, Do times out after [defaultTimeout].
func (l *Limiter) Do(ctx context.Context, who adapter.Identity, b *wire.Batch, opts Options) (reply []byte, err error) {
	if who == nil {
		return nil, api.NewProblem(api.Unauthorized, "the request has no identity")
	}
	caller := who.Caller()
	b.CallerID = wire.CallerID(caller)
	if opts.Began.IsZero() {
		opts.Began = time.Now()
	}
	defer func() {
		if p := l.asProblem(recover()); p != nil {
			reply, err = nil, p
		}
		switch {
		case l.recorder == nil:
		case err != nil:
			l.recorder.Failed(caller, b, err)
		default:
			l.recorder.Answered(caller, b, reply, opts.Began)
		}
	}()
	if opts.IsAbandoned {
		return nil, ErrAbandoned
	}
	if !opts.Reserved {
		bytes := WaitingBytes(b) + fairshare.BodyFactor*len(b.Ops)
		if !l.inFlight.Acquire(b.CallerID, bytes) {
			return nil, errNoMemory
		}
		defer l.Release(caller, bytes)
	}
	// Wait for the catalog first, because it also holds the caller's permissions.
	if err := l.AwaitCatalog(ctx, opts.NoForward || opts.StaleAge != nil); err != nil {
		return nil, err
	}
	if opts.forbidden, err = forbiddenIn(b, who); err != nil {
		return nil, err
	}
	if opts.StaleAge != nil {
		return l.stalePeek(ctx, b, opts)
	}
	l.delivery.NoteCaller(b.CallerID)
	switch reply, err = l.decide(ctx, b, opts); {
	case err == nil:
		return l.withRemembering(b, reply), nil
	case opts.Hints:
		return nil, l.attachPolicies(b, opts.forbidden, err)
	}
	return nil, err
}

// asProblem logs the value returned by recover and converts it to a problem. It returns nil if there was no panic.
func (l *Limiter) asProblem(panicked any) *api.Problem {
	if panicked == nil {
		return nil
	}
	l.logger.Error("a request panicked", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
	return api.NewProblem(api.Internal, "the server hit a bug; its log has details")
}

// forbidden holds the errors for the operations in a batch that the caller isn't permitted to run. The other operations
// proceed.
type forbidden struct {
	kinds    map[wire.Kind]*api.Problem
	policies map[string]*api.Problem // by name; "" stands for inline limits
}

// forbiddenIn returns the operation kinds and policies in b that who may not use. It returns an error if who's access
// token is no longer valid or can't be verified.
func forbiddenIn(b *wire.Batch, who adapter.Identity) (f forbidden, _ error) {
	for kind := range b.Kinds() {
		if p := who.AdmitRole(kind.Traits().Role); p != nil && p.Code != api.Forbidden {
			return f, p
		} else if p != nil {
			f.kinds = with(f.kinds, kind, p)
		}
	}
	for _, ref := range b.Policies {
		if err := who.AdmitPolicy(ref.Name); err != nil {
			f.policies = with(f.policies, ref.Name, api.AsProblem(err))
		}
	}
	return f, nil
}

// with sets m[key] and returns m. It allocates the map on first use, because most batches never need one.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// ErrAbandoned is the error for a batch whose caller disconnected before the batch was read. A caller sees it only if
// it half-closed its connection and is still reading.
var ErrAbandoned = api.NewProblem(api.OutcomeUnknown,
	"the connection was closed before the answer; keep it open, and send the batch again")

var errNoMemory = api.NewProblem(api.TooManyRequests,
	"your requests have used up your share of this node's memory; wait for some responses, or use another node")

// WaitingBytes returns the number of bytes to charge for a request with a small body once it has been decoded to b.
// Only takes that share log entries are charged the lower amount. Admitting more of the other requests could keep a
// healthy shard busy for so long that callers would switch to their outage fallback.
func WaitingBytes(b *wire.Batch) int {
	hasOwnEntry := b.Atomic || b.Session.Seq != 0
	hasOtherKinds := b.HasAny(func(kind wire.Kind) bool { return kind != wire.Take })
	if hasOwnEntry || hasOtherKinds || b.N > wire.MaxBudgets {
		return fairshare.RequestBytes
	}
	return fairshare.TakeBytes
}

// Reserve charges bytes to the caller's share of the node's memory until [Limiter.Release] is called. A front end needs
// it only if it holds a significant amount of memory outside Do, such as a request body that it has yet to read.
func (l *Limiter) Reserve(caller api.Caller, bytes int) error {
	if l.inFlight.Acquire(wire.CallerID(caller), bytes) {
		return nil
	}
	return l.rejected(caller, errNoMemory)
}

// Release undoes Reserve.
func (l *Limiter) Release(caller api.Caller, bytes int) {
	l.inFlight.Release(wire.CallerID(caller), bytes)
}

// RunQueued runs a front end's CPU-bound work, such as decoding a body of the given size, within the caller's share of CPU
// time. See [delivery.Sender.RunQueued].
func (l *Limiter) RunQueued(ctx context.Context, caller api.Caller, bytes int, work func() error) error {
	err := l.delivery.RunQueued(ctx, wire.CallerID(caller), bytes, work)
	if err == delivery.ErrQueueTimeout {
		return l.rejected(caller, err)
	}
	return err
}

func (l *Limiter) rejected(caller api.Caller, err error) error {
	if l.recorder != nil {
		l.recorder.Rejected(caller)
	}
	return err
}
