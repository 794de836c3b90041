package limiter

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
	"github.com/rlstore/rlstore/limiter/quota"
)

// Options say how a way in wants its batch answered. None of them widens what the caller may do.
type Options struct {
	// NoForward makes Do return [api.NotLeader], with the leader's address, instead of
	// forwarding the batch. If there is no leader, Do returns [api.NoLeader] at once.
	NoForward bool
	// ErrorsAsResults makes Do report a failure as the result of each operation, even if the whole
	// batch failed. [api.NotLeader] and the failure of an atomic batch are still errors.
	ErrorsAsResults bool
	// Hints adds the batch's policies to an outage's error. The Go client needs them for failure rules and pools.
	Hints bool
	// Reserved says that the way in has called [Limiter.Reserve] for this request.
	Reserved bool
	// Began is when the request arrived, for its latency. The default is now.
	Began time.Time
	// IsAbandoned makes Do record the batch as failed with [ErrAbandoned], instead of deciding it.
	IsAbandoned bool
	// StaleAge, if it is not nil, makes Do answer a single peek from this node's own replica, without a leader. It
	// receives the time since this node last heard from the leader.
	StaleAge *time.Duration
	// WantsHeld makes such a peek report [wire.Result.Held]. Then it does need the leader.
	WantsHeld bool
	AfterMS   uint32 // see [wire.Op]

	origin        origin
	forbidden     forbidden
	expectedShard uint32 // for a forwarded batch: the shard that the other node expects this one to lead
}

// Do is the door for the operations of all callers. It checks what who may do, applies the quotas, decides b, records
// the results, and returns the encoded reply (see [wire.DecodeReply]), with one result for each operation, in order.
//
// b must be well-formed, as [wire.DecodeBatch] returns it. Do checks the values of its operations, and changes only its
// CallerID. After a failure the log may still read b, so the caller must not reuse its memory.
//
// If a batch fits in one log entry of one shard and fails there, Do returns that failure
// as its error, unless Options.ErrorsAsResults is set. If a batch needs several entries, or if some
// of its takes were charged from memory, Do reports a failure in the results of the affected operations, so a
// caller never repeats what was charged. A batch that is atomic or belongs to a session always goes into one
// entry.
//
// Without a deadline in ctx, Do gives up after [defaultTimeout].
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
		bytes := WaitingBytes(b) + quota.BodyFactor*len(b.Ops)
		if !l.inFlight.Acquire(b.CallerID, bytes) {
			return nil, errNoMemory
		}
		defer l.Release(caller, bytes)
	}
	// This comes first, because the catalog also says what who may do.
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

// asProblem logs the result of recover and returns its problem, or nil if there was no panic.
func (l *Limiter) asProblem(panicked any) *api.Problem {
	if panicked == nil {
		return nil
	}
	l.logger.Error("a request panicked", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
	return api.NewProblem(api.Internal, "the server hit a bug; its log has details")
}

// forbidden says why operations of a batch fail for lack of permission. The others proceed.
type forbidden struct {
	kinds    map[wire.Kind]*api.Problem
	policies map[string]*api.Problem // by name; "" stands for inline limits
}

// forbiddenIn returns what who may not do in b. It fails if who's token has ended or can't be checked.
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

// with sets m[key], and creates m if it is nil. Most batches need no map.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// ErrAbandoned is for a batch whose caller had hung up before it was read. It reaches only a caller that has closed
// just half of its connection.
var ErrAbandoned = api.NewProblem(api.OutcomeUnknown,
	"the connection was closed before the answer; keep it open, and send the batch again")

var errNoMemory = api.NewProblem(api.TooManyRequests,
	"your requests have used up your share of this node's memory; wait for some responses, or use another node")

// WaitingBytes returns the memory for a request with a small body, once that is decoded to b. Only takes that
// share log entries count less. More of the others could keep a healthy shard busy until failure rules apply.
func WaitingBytes(b *wire.Batch) int {
	hasOwnEntry := b.Atomic || b.Session.Seq != 0
	hasOtherKinds := b.HasAny(func(kind wire.Kind) bool { return kind != wire.Take })
	if hasOwnEntry || hasOtherKinds || b.N > wire.MaxBudgets {
		return quota.RequestBytes
	}
	return quota.TakeBytes
}

// Reserve charges bytes to a caller's share of the node's memory, until [Limiter.Release]. A way in needs it only
// if it holds much memory outside of Do, such as a body that it has yet to read.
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

// InTurn is [delivery.Sender.InTurn] for the ways in.
func (l *Limiter) InTurn(ctx context.Context, caller api.Caller, bytes int, work func() error) error {
	err := l.delivery.InTurn(ctx, wire.CallerID(caller), bytes, work)
	if err == delivery.ErrNoTurn {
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
