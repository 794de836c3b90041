package membucket

import (
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/wire"
)

// fastPath decides most takes without a lock: from the allowance or from a cached denial. Either may be nil.
type fastPath struct {
	allowance atomic.Pointer[allowance]
	denial    atomic.Pointer[denial]
}

// take decides a take and sets d, because returning a Decision would cost a slow copy. If take returns false, the
// caller must use the slow path, which locks.
func (f *fastPath) take(now instant, cost int64, d *Decision) bool {
	if a := f.allowance.Load(); a != nil && now < a.until {
		if left, ok := a.spend(cost); ok {
			a.allow(now, left, d)
			return true
		}
	}
	if n := f.denial.Load(); n != nil && now < n.until && cost >= n.minCost && cost <= n.maxCost {
		*d = n.decision(now, cost)
		return true
	}
	return false
}

// allowance holds tokens that may be spent from memory until a certain time. They come from a lease, which the cluster
// has already charged, or from a bucket, which later subtracts what was spent. Concurrent takes share only an atomic
// counter, not a lock.
type allowance struct {
	tokens      atomic.Int64 // tokens left, or allowanceClosed
	otherTokens atomic.Int64 // tokens of the bucket that are not in the allowance
	renewed     atomic.Bool  // the next lease was requested, because this one runs low

	// These never change.
	source     wire.Source
	until      instant // when the allowance expires
	granted    int64   // tokens at the start
	renewBelow int64   // with fewer tokens left, the next lease is requested
	binding    int     // index in state.Set.Limits of the binding limit
	state      *BucketState
	receipts   *receipts // nil if the key has no meters

	// If nobody spends from the allowance, the bucket is full at resetAt. Each token spent adds
	// perToken. For a lease, perToken is 0: the cluster has already charged all its
	// tokens, so resetAt counts them as spent.
	resetAt  countdown
	perToken wire.Span
}

// allowanceClosed is the value of allowance.tokens once nothing more may be spent.
const allowanceClosed = -1

// spend takes cost tokens, or none.
func (a *allowance) spend(cost int64) (left int64, ok bool) {
	for {
		have := a.tokens.Load()
		if have < cost {
			return 0, false
		}
		if a.tokens.CompareAndSwap(have, have-cost) {
			return have - cost, true
		}
	}
}

// refund returns spent tokens to the allowance. It fails if the allowance is closed or the tokens
// cannot have come from it.
func (a *allowance) refund(tokens int64) (left int64, ok bool) {
	for {
		have := a.tokens.Load()
		if have < 0 || have+tokens > a.granted {
			return 0, false
		}
		if a.tokens.CompareAndSwap(have, have+tokens) {
			return have + tokens, true
		}
	}
}

// spent returns the tokens spent so far. The allowance must not be closed.
func (a *allowance) spent() int64 { return a.granted - a.tokens.Load() }

// close closes the allowance and returns the tokens that were spent from it. Call it only once.
func (a *allowance) close() (spent int64) { return a.granted - a.tokens.Swap(allowanceClosed) }

// allow sets d to the decision of an allowed take. left is what remains in the allowance.
func (a *allowance) allow(now instant, left int64, d *Decision) {
	d.Verdict = Allowed
	d.Source = a.source
	d.Binding = a.binding
	d.LastState = a.state
	d.receipts = a.receipts
	d.Remaining = left + a.otherTokens.Load()
	d.ResetAfter = a.resetAt.left(now).Plus(a.perToken.Times(uint64(a.granted - left)))
}

// denial is a cached denial. Until it expires, it applies to all takes of minCost to maxCost tokens.
type denial struct {
	minCost, maxCost int64

	source   wire.Source
	until    instant
	retryAt  countdown // when a take of minCost may succeed
	perToken wire.Span // how much longer to wait for each additional token
	resetAt  countdown // when the bucket will be full
	left     int64
	binding  int
	state    *BucketState
	receipts *receipts // for nothing; nil if the key has no meters
	gathers  bool      // the cluster may have the tokens; see scarce.go

	// Only in a shortage; see far.go.
	askAt instant // from then on, a denied take requests a lease
	asked atomic.Bool
}

func (d *denial) decision(now instant, cost int64) Decision {
	return Decision{
		Verdict: Denied, Source: d.source, Binding: d.binding, LastState: d.state, Remaining: d.left,
		RetryAfter: max(1, d.retryAt.left(now)).Plus(d.perToken.Times(uint64(cost - d.minCost))),
		ResetAfter: max(1, d.resetAt.left(now)), receipts: d.receipts, guessed: d.gathers,
	}
}
