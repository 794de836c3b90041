package accounting

import (
	"slices"
	"sort"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A key's levels only say where its queue ends. If a take in the middle abandoned its turn by giving them its tokens, the next take
// would get the same turn as the last one. So the ledger remembers each turn until it comes:
//
//   - A refund with the receipt frees that take's turn. Its tokens stay in it, for the next take that can use it. They go back to the
//     limits instead if that is safe, and makes no take wait longer; see [release].
//   - A free turn at the end of the queue goes away, and all its tokens go back, with what the limits had skipped for it.
//   - A refund without a receipt counts as one of the last turns.
//
// For example, with one token a second, takes wait for the seconds 1, 2 and 3. If the second one is refunded, the next take gets
// second 2. If the third is refunded too, both turns go away.
//
// This concerns the limits of [bucket.Set.FollowsTurns]. The others get their refunds as if nobody waited.

func (bk *Accounts) queueOf(b *bucket.Bucket) *ledger.Queue {
	if !b.Set.HasTurns {
		return nil
	}
	return bk.ledger.Queue(keyOfBucket(b))
}

// QueuedFor returns the nanoseconds until the last turn of b, or 0. See [bucket.Bucket.QueuedFor].
func (bk *Accounts) QueuedFor(b *bucket.Bucket) uint64 {
	q := bk.queueOf(b)
	if q == nil || !formats.ChargesAmongTurns.In(bk.store.Format) {
		return 0
	}
	return max(q.Turns()[len(q.Turns())-1].At, b.At.Timestamp) - b.At.Timestamp
}

func priceOf(t *ledger.Turn) bucket.Price { return bucket.Price{Cost: t.Cost, Named: t.Costs} }

// HasRoomForTurn reports whether one more take can wait for b.
func (bk *Accounts) HasRoomForTurn(b *bucket.Bucket) bool {
	if q := bk.queueOf(b); q != nil && len(q.Turns())-q.After(b.At.Timestamp) >= ledger.MaxTurns {
		return false
	}
	return !isKeysOwn(b) || bk.store.HasFreeMemory(ledger.QueueBytes(b.Key))
}

// OfferFreeTurn gives the ask of t the first free turn that suits it, if that comes before the end of the queue. It changes nothing
// in the shard.
func (bk *Accounts) OfferFreeTurn(v bucket.View, t *Take) {
	q, s, now := bk.queueOf(v.Bucket), v.Set, v.At.Timestamp
	if q == nil || !q.HasFree() || v.BlockedFor > 0 {
		return
	}
	latest := now + min(v.WaitForTurn(t.Ask.Price), uint64(t.Ask.MaxWaitMS)*bucket.Millisecond)
	const maxTries = 64 // so that many turns that are too small slow no take down
	for i, tries := q.After(now+max(1, v.PausedFor)-1), 0; i < len(q.Turns()) && tries < maxTries; i++ {
		free := &q.Turns()[i]
		if free.At > latest {
			return
		}
		if !free.IsFree || free.Costs == "" {
			continue
		}
		var due, rest bucket.PerLimit
		for j, name := range s.Names {
			due[j], rest[j] = t.Ask.Price.Of(name), free.Costs.Of(name, 0)
			if rest[j] >= due[j] {
				due[j], rest[j] = 0, rest[j]-due[j]
			}
		}
		turn := bucket.Turn{Wait: free.At - now, Due: bucket.Price{Named: s.CostsOf(&due)}}
		if v.AllowsTurn(turn) {
			t.Ask.Turn, t.free = &turn, freeTurn{isUsed: true, fromEnd: len(q.Turns()) - i, rest: s.CostsOf(&rest)}
			return
		}
		tries++
	}
}

// freeTurn says which free turn a take uses.
type freeTurn struct {
	isUsed  bool
	fromEnd int        // 1 for the last turn of the queue
	rest    wire.Costs // the tokens that remain in it
}

// ClearTurn says that t uses no free turn.
func (t *Take) ClearTurn() { t.free = freeTurn{} }

// AddTurn remembers the turn of a take that has passed with a wait.
func (bk *Accounts) AddTurn(b *bucket.Bucket, t *Take) {
	if !b.Set.HasTurns || !isKeysOwn(b) {
		return
	}
	q := bk.ledger.OpenQueue(keyOfBucket(b), b.At.Timestamp)
	defer bk.ledger.CloseQueue(q)
	price := t.Verdict.Price
	turn := ledger.Turn{At: b.At.Timestamp + t.Verdict.Wait, Cost: price.Cost, Costs: price.Named, Skipped: t.Verdict.Skipped}
	used := t.free
	if !used.isUsed || t.Ask.Turn == nil {
		q.Add(turn)
		return
	}
	i := len(q.Turns()) - used.fromEnd
	turn.Skipped = q.Turns()[i].Skipped
	q.Set(i, turn)
	if used.rest != "" {
		q.Add(ledger.Turn{At: turn.At, Costs: used.rest, IsFree: true})
	}
}

// signTurn gives the turn that t has just got the serial of its receipt.
func (bk *Accounts) signTurn(op *bucket.Op, t *Take, serial int64) {
	k, at := KeyOf(op.Set, op.Key), bk.store.Timestamp+t.Verdict.Wait
	if t.Verdict.Wait == 0 || bk.ledger.Queue(k) == nil {
		return
	}
	q := bk.ledger.OpenQueue(k, bk.store.Timestamp)
	defer bk.ledger.CloseQueue(q)
	for i := q.After(at) - 1; i >= 0 && q.Turns()[i].At == at; i-- {
		if turn := q.Turns()[i]; !turn.IsFree && turn.Receipt == 0 && priceOf(&turn) == t.Verdict.Price {
			turn.Receipt = uint64(serial) + 1
			q.Set(i, turn)
			return
		}
	}
}

// findTurn returns where the turn of a receipt stands, with 1 for the last one. It is 0 if the turn has come, or the receipt has
// refunded anything. So a turn vouches for its receipt, however many refunds the key has had.
func (bk *Accounts) findTurn(op *bucket.Op, u *undo) (fromEnd int) {
	q := bk.ledger.Queue(KeyOf(op.Set, op.Key))
	if q == nil || u.WaitNS == 0 {
		return 0
	}
	turns := q.Turns()[q.After(bk.store.Timestamp):]
	for i := range slices.Backward(turns) {
		if turns[i].Receipt == uint64(u.seal.Serial)+1 {
			return len(turns) - i
		}
	}
	return 0
}

// claimTurn is like findTurn, but the turn is not found again.
func (bk *Accounts) claimTurn(op *bucket.Op, u *undo) (fromEnd int) {
	if fromEnd = bk.findTurn(op, u); fromEnd > 0 {
		q := bk.ledger.OpenQueue(KeyOf(op.Set, op.Key), bk.store.Timestamp)
		defer bk.ledger.CloseQueue(q)
		i := len(q.Turns()) - fromEnd
		turn := q.Turns()[i]
		turn.Receipt = 0
		q.Set(i, turn)
	}
	return fromEnd
}

// ForgetTurns deletes the queue of b's key, because its levels start afresh.
func (bk *Accounts) ForgetTurns(b *bucket.Bucket) { bk.ledger.DeleteQueue(keyOfBucket(b)) }

// freeTurnOf applies a refund with a receipt to the limits that follow turns, unless nobody waits. It returns those limits.
func (bk *Accounts) freeTurnOf(b *bucket.Bucket, u *undo, given *bucket.PerLimit) (done bucket.LimitMask) {
	if q := bk.queueOf(b); q == nil || q.After(b.At.Timestamp) == len(q.Turns()) {
		return 0
	}
	q := bk.ledger.OpenQueue(keyOfBucket(b), b.At.Timestamp)
	defer bk.ledger.CloseQueue(q)

	wall := u.At + u.WaitNS - u.seal.AgoNS
	at := b.At.Timestamp + uint64(wall-b.At.Wall)
	index := len(q.Turns()) - u.turnFromEnd
	if u.turnFromEnd == 0 || !isWhole(&q.Turns()[index], u) {
		index = -1
	}
	var held bucket.PerLimit
	isExact := formats.ChargesAmongTurns.In(bk.store.Format)
	for i, name := range b.Set.Names {
		if !b.Set.FollowsTurns(i) {
			continue
		}
		done |= 1 << i
		tokens := u.ofLimit(name)
		if index >= 0 {
			given[i], held[i] = given[i]+tokens, tokens
			continue
		}
		spare := spareTokens(b, i, q.Turns()[firstAfter(q, at, b):], tokens, at)
		if spare == tokens || spare > 0 && isExact {
			given[i] += b.UndoChargeAt(i, spare, wall)
		}
	}
	if index >= 0 {
		turn := q.Turns()[index]
		q.Set(index, ledger.Turn{At: turn.At, Costs: b.Set.CostsOf(&held), Skipped: turn.Skipped, IsFree: true})
		release(b, q, index, u.turnFromEnd <= maxCheckedTurns || !isExact)
		shorten(b, q)
	}
	return done
}

// maxCheckedTurns bounds the work for one abandoned turn. Further from the end, its tokens stay in it for the next take.
const maxCheckedTurns = 256

// firstAfter returns the index of the first turn after a cluster time, which may be from before 0.
func firstAfter(q *ledger.Queue, at uint64, b *bucket.Bucket) int {
	if int64(at-b.At.Timestamp) <= 0 {
		return 0
	}
	return q.After(at)
}

// isWhole reports whether a refund gives all of a turn back.
func isWhole(t *ledger.Turn, u *undo) bool {
	for name, cost := range t.Costs.All() {
		if u.after.Of(name) != cost {
			return false
		}
	}
	return t.Cost == u.Cost && u.after.Cost == u.Cost && (t.Costs == "") == (u.Costs == "")
}

// spareTokens calls [algorithm.Limit.SpareTokens] for limit i.
func spareTokens(b *bucket.Bucket, i int, later []ledger.Turn, tokens int64, at uint64) int64 {
	return b.Set.Limits[i].SpareTokens(b.Levels[i], b.At, tokens, at, func(yield func(uint64, int64) bool) {
		for k := range slices.Backward(later) {
			if !yield(later[k].At, priceOf(&later[k]).ForLimit(b.Set, i)) {
				return
			}
		}
	})
}

// release gives the tokens of a free turn to the limits that no later turn could then exceed. If that is all of them, the next take
// gains at the end of the queue. Otherwise, it needs the turn itself, so a limit gets its tokens only if it still allows that turn.
// Checking a token bucket can take a step for each later turn, so that is optional.
func release(b *bucket.Bucket, q *ledger.Queue, index int, checksBuckets bool) {
	s, turn := b.Set, q.Turns()[index]
	var held bucket.PerLimit
	var safe, unsafe bucket.LimitMask
	for i, name := range s.Names {
		held[i] = turn.Costs.Of(name, 0)
		isChecked := checksBuckets || s.Limits[i].Algorithm.Traits().Window
		switch {
		case held[i] == 0 || !s.FollowsTurns(i):
		case isChecked && spareTokens(b, i, q.Turns()[index+1:], held[i], turn.At) == held[i]:
			safe |= 1 << i
		default:
			unsafe |= 1 << i
		}
	}
	if safe == 0 {
		return
	}
	for i := range s.KeyLimits {
		if !safe.Has(i) {
			continue
		}
		l, level := &s.Limits[i], b.Levels[i]
		l.ReturnTurn(&level, held[i], turn.At)
		if unsafe == 0 || l.AllowsTurn(&level, b.At, held[i], turn.At-b.At.Timestamp) {
			b.Levels[i], held[i] = level, 0
		}
	}
	turn.Costs = s.CostsOf(&held)
	q.Set(index, turn)
}

// dropLastTurns removes the turns whose tokens a refund without a receipt has given back.
func (bk *Accounts) dropLastTurns(b *bucket.Bucket, cost int64) {
	if bk.queueOf(b) == nil {
		return
	}
	q := bk.ledger.OpenQueue(keyOfBucket(b), b.At.Timestamp)
	defer bk.ledger.CloseQueue(q)
	shorten(b, q)
	for cost > 0 && len(q.Turns()) > 0 {
		last := len(q.Turns()) - 1
		turn := q.Turns()[last]
		cost, turn.Cost = cost-turn.Cost, max(0, turn.Cost-cost)
		if turn.Cost == 0 {
			turn.Costs, turn.IsFree, turn.Receipt = "", true, 0
		}
		q.Set(last, turn)
		shorten(b, q)
	}
}

// shorten removes the free turns at the end of the queue, and gives the limits all that those have held back.
func shorten(b *bucket.Bucket, q *ledger.Queue) {
	s, had := b.Set, len(q.Turns())
	for n := had; n > 0 && q.Turns()[n-1].IsFree; n-- {
		last := &q.Turns()[n-1]
		for i, name := range s.Names {
			if s.FollowsTurns(i) {
				s.Limits[i].ReturnTurn(&b.Levels[i], last.Costs.Of(name, 0), last.At)
				s.Limits[i].ReturnSkipped(&b.Levels[i], b.At, last.Skipped.Of(name, 0), last.At)
			}
		}
		q.DropLast()
	}
	if len(q.Turns()) == had {
		return
	}
	end := b.At.Timestamp
	if n := len(q.Turns()); n > 0 {
		end = q.Turns()[n-1].At
	}
	// The end may now be in the window of other free turns.
	for i := lastWindowStart(b, q.Turns()); q.HasFree() && i < len(q.Turns()); i++ {
		if q.Turns()[i].IsFree {
			release(b, q, i, false)
		}
	}
	for i := range s.KeyLimits {
		s.Limits[i].EndQueueAt(&b.Levels[i], end)
	}
	b.Clamp()
}

// lastWindowStart returns the index of the first turn whose tokens a window may get back. [release] changes nothing for
// earlier turns unless it checks token buckets.
func lastWindowStart(b *bucket.Bucket, turns []ledger.Turn) int {
	first := len(turns)
	for i := range b.Set.KeyLimits {
		l := &b.Set.Limits[i]
		switch {
		case !b.Set.FollowsTurns(i) || !l.Algorithm.Traits().Window:
		case !l.SparesLastWindow():
			return 0
		default:
			first = sort.Search(first, func(k int) bool { return spareTokens(b, i, turns[k+1:], 1, turns[k].At) > 0 })
		}
	}
	return first
}
