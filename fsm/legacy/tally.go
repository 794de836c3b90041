package legacy

import (
	"iter"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/store"
)

// In format 3, a tally is a hidden bucket that counts what one key was charged for one limit in one window. Only
// limits with keep have tallies.
//
// A level can't serve for that: it forgets when its window ends, and it also counts debts from the window
// before, and tokens that were forfeited by a take that waits.
//
//   - A charge counts in the window of its log entry, and so does a refund. What a refund doesn't find there, it
//     subtracts from the windows before.
//   - What a reservation or a lease gives back is subtracted from the window in which it was charged, even if that
//     has ended.
//   - A reset or an import changes only the current window.
//   - If an edit changes the current window, its tally moves along, like the used tokens of the level. But it stays if
//     the new window is shorter, which would soon be deleted with the tokens of a whole month.
//   - Tallies count against the memory of their policy. If there is no room for a new one, or if an overflow bucket was
//     charged, the window's overflow tally counts the tokens.
//   - The sweep deletes a tally once its window is no longer kept. See tally_set.go.

// NoteChange implements accounting.Keeper.
func (k *Keeper) NoteChange(b *bucket.Bucket, c *bucket.Change) {
	limits := len(b.Set.Keeps)
	if c.Hold != nil { // its own set may have tallies
		limits = b.Set.KeyLimits
	}
	for i := range limits {
		switch {
		case c.Levels == nil: // a level may also have forfeited tokens, or be a shadow limit that had none
			k.count(b, i, c.Price.ForLimit(b.Set, i))
		case c.Hold != nil && c.Unused[i] > 0:
			k.giveBack(b, i, c.Hold, c.Unused[i], -c.Levels[i])
		default:
			k.count(b, i, c.Levels[i])
		}
	}
}

// RecordEnd implements accounting.Keeper. Only what the levels were charged counts, and NoteChange has seen that.
func (*Keeper) RecordEnd(*bucket.Hold, bucket.Price) (billed bool) { return false }

// debtWindows is how many finished windows a refund searches for the take that has left a debt.
const debtWindows = 16

// count counts a charge to limit i of b, or a refund if tokens is negative.
func (k *Keeper) count(b *bucket.Bucket, i int, tokens int64) {
	s, wall := b.Set, b.At.Wall
	if s.Keep(i) == 0 {
		return
	}
	if tokens > 0 {
		k.add(k.tallySet(s, i, wall), b.Key, tokens)
		return
	}
	rest := -tokens
	rest -= k.subtract(s, i, b.Key, wall, rest)
	rest -= k.subtract(s, i, OverflowTally, wall, rest)
	for back := 0; rest > 0 && back < debtWindows; back++ { // the refund has paid a debt
		wall = algorithm.ClampWall(s.Limits[i].Calendar().Start(wall) - 1)
		rest -= k.subtract(s, i, b.Key, wall, rest)
	}
}

// add counts tokens for a key, or as overflow.
func (k *Keeper) add(tallies *bucket.Set, key string, tokens int64) {
	place, before := findTally(k.store, tallies, key)
	if !place.Found {
		k.store.NewBuckets++
	}
	if !place.Found && !store.IsOverflowKey(key) && !k.store.HasRoom(tallies, key) {
		k.store.Reports().CountOverflow(infoOf(tallies).tally.Policy)
		key = OverflowTally
	}
	if store.IsOverflowKey(key) {
		key = OverflowTally
		place, before = findTally(k.store, tallies, key)
		tallies = longerKept(tallies, k.store.SetAt(place)) // overrides may differ in keep
	}
	k.putTally(tallies, key, place, before+tokens)
}

// subtract subtracts up to the given tokens from what limit i of s has counted for a key, in the window that
// contains wall. It returns how many it found there.
func (k *Keeper) subtract(s *bucket.Set, i int, key string, wall, tokens int64) (taken int64) {
	if i < 0 || s.Keep(i) == 0 || tokens <= 0 {
		return 0
	}
	place, before := findTally(k.store, k.tallySet(s, i, wall), key)
	if before == 0 {
		return 0
	}
	taken = min(tokens, before)
	k.putTally(k.store.SetAt(place), key, place, before-taken)
	return taken
}

// giveBack subtracts tokens that h was charged for limit i of b, but didn't use. refunded is how many of them
// the level got back.
func (k *Keeper) giveBack(b *bucket.Bucket, i int, h *bucket.Hold, tokens, refunded int64) {
	j, chargedAt := h.Set.IndexOf(b.Set.Names[i]), b.At.ShiftTo(h.CreatedAt).Wall
	tokens -= k.subtract(h.Set, j, b.Key, chargedAt, tokens)
	tokens -= k.subtract(b.Set, i, b.Key, b.At.Wall, min(tokens, refunded)) // an edit may have moved them
	k.subtract(h.Set, j, OverflowTally, chargedAt, tokens)
}

// ResetUsage implements accounting.Keeper.
func (k *Keeper) ResetUsage(_ *bucket.Op, b *bucket.Bucket, _ []*bucket.Hold) {
	for i := range b.Set.Keeps {
		k.subtract(b.Set, i, b.Key, b.At.Wall, algorithm.MaxBurst)
	}
}

// importedTallies iterates over the sets of the tallies that an import names, with their tokens.
func (k *Keeper) importedTallies(op *bucket.Op, b *bucket.Bucket) iter.Seq2[*bucket.Set, int64] {
	return func(yield func(*bucket.Set, int64) bool) {
		for name, tokens := range op.Costs.All() {
			i := b.Set.IndexOf(name)
			if i < 0 || b.Set.Keep(i) == 0 {
				continue
			}
			if !yield(k.tallySet(b.Set, i, b.At.Wall), tokens) {
				return
			}
		}
	}
}

// HasRoomToImport implements accounting.Keeper.
func (k *Keeper) HasRoomToImport(op *bucket.Op, b *bucket.Bucket) bool {
	for tallies := range k.importedTallies(op, b) {
		place, _ := findTally(k.store, tallies, b.Key)
		if !place.Found && !k.store.HasRoom(tallies, b.Key) {
			return false
		}
	}
	return !k.store.NeedsOverflowBucket(b)
}

// ImportUsage implements accounting.Keeper.
func (k *Keeper) ImportUsage(op *bucket.Op, b *bucket.Bucket) {
	for tallies, tokens := range k.importedTallies(op, b) {
		place, _ := findTally(k.store, tallies, b.Key)
		k.putTally(tallies, b.Key, place, tokens)
	}
}

// DescribeUsage implements accounting.Keeper.
func (k *Keeper) DescribeUsage(_ *bucket.Op, b *bucket.Bucket, res *bucket.Result) {
	unswitched := b.MetersEdited && b.Edit == bucket.Renumbered // the tallies may be missing, or in another window
	if unswitched || store.IsOverflowKey(b.Key) {
		return
	}
	for i, keep := range b.Set.Keeps {
		if keep > 0 {
			tallies, _ := DecodeSet(encodeTallySet(b.Set, i, b.At.Wall), b.Set.Format) // it was just encoded
			_, res.Limits[i].Used = findTally(k.store, tallies, b.Key)
		}
	}
}

// FollowEdit implements accounting.Keeper.
//
// A limit that begins to keep usage starts with what its level has used. One that stops leaves the current window to
// its level, unless it is no longer a fixed window.
func (k *Keeper) FollowEdit(b *bucket.Bucket) {
	if !b.Place.Found {
		return
	}
	s, old := b.Set, k.store.SetAt(b.Place)
	stored := new(bucket.Bucket) // b without the charges of this operation
	k.store.View(stored, b.Edition, b.Key, b.Place.Hash)
	for i, name := range s.Names[:s.KeyLimits] {
		j := old.IndexOf(name)
		if j < 0 || !s.Limits[i].Algorithm.Traits().Calendar {
			continue
		}
		var moved int64
		switch {
		case old.Keep(j) == 0: // a tally may be left from before the limit had another algorithm
			moved = max(stored.UsedOf(i), k.subtract(s, i, b.Key, b.At.Wall, algorithm.MaxBurst))
		case s.Limits[i].Period() >= old.Limits[j].Period():
			moved = k.subtract(old, j, b.Key, b.At.Wall, algorithm.MaxBurst)
		}
		k.count(b, i, moved)
	}
	k.store.Relocate(b)
}
