// Package algorithm implements the arithmetic of a single limit: a token bucket, a fixed, first-use or sliding window,
// or a concurrency limit. It is independent of keys, policies and the log, and it uses only integers so that every
// replica computes the same result.
//
// A [Limit] holds the parameters, and a [Level] holds the state. To decide a take:
//
//  1. Start with [Limit.Fresh], or bring a stored level up to date with [Limit.Advance].
//  2. If [Limit.Left] is at least the cost, call [Limit.Charge].
//  3. Otherwise, [Limit.Wait] says when the take would pass.
//
// # Token bucket
//
// A level holds whole tokens plus a fraction of a token, in units of 1/per. A negative balance is a debt, which can
// result from a policy edit, a waiting take, an overdraw, a sync, or a commit above its estimate. Invariants: the
// fraction is less than per, and it is 0 if the bucket is full.
//
// In dt nanoseconds, rate*dt of these units are added. Nothing is rounded: over any interval, a
// bucket in constant use admits exactly burst + floor(rate*elapsed/per). Products use 128 bits.
//
// # Fixed window
//
// The fixed window admits at most burst tokens in each window of the calendar.
//
// A negative balance is a debt, meaning that waiting takes or a commit above its estimate have used tokens from later
// windows. Each new window pays off the debt first. A waiting take is charged to the window in which its wait ends, and
// whatever is left of earlier windows is forfeited, so that no later take overtakes it.
//
// A level records the start of the last window that refilled it. After the clock is set back, that window
// may lie in the future. If it is the very next window, it doesn't refill the level a second time. If it is
// further ahead, refills resume with the next window, because the key could otherwise go without tokens for
// days.
//
// # First-use window
//
// A first-use window begins when a full limit is charged, and lasts per nanoseconds of cluster time. It ends early if
// all its tokens are returned. Debt works as in a fixed window, and a debt starts the next window immediately.
//
// # Sliding window
//
// The sliding window records when tokens were taken and counts each token for per nanoseconds. A take passes if at most
// rate tokens are counted afterward. A waiting take counts from the end of its wait, and no later take overtakes it.
//
// A level records up to 128 distinct times per period. When it needs another, it merges the two neighbors with the
// fewest tokens, but only within a window that is aligned to cluster time. The merged tokens count from the earlier
// time, except for a waiting take, where they count from the later one. As a result:
//
//   - A caller that stays within rate in every interval of length per is never denied.
//   - An aligned window never admits more than rate, so the average never exceeds it either.
//   - Any other interval of length per admits at most rate if it has up to 128 takes, or if they wait. Otherwise, it admits less
//     than 1.02 times the rate, because a merged group has at most 1/63 of it.
//
// Up to format 5, a level records only ten times, and a merge always keeps the earlier one.
//
// # Edits and formats
//
// turns.go contains the arithmetic for waiting takes, edit.go converts levels between limits, and debt.go bounds how
// much a key can owe afterward. Formats 1 and 2 follow different rules; see [Limit.Legacy] and [WeightedWindow].
package algorithm
