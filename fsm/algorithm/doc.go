// Package algorithm implements the arithmetic of a single limit: token bucket, fixed, first-use or sliding window, or
// concurrency. It knows nothing about keys, policies or the log, and uses only integers.
//
// A [Limit] holds the parameters, and a [Level] holds the state. To decide a take:
//
//  1. Start with [Limit.Fresh], or bring a stored level up to date with [Limit.Advance].
//  2. If [Limit.Left] is at least the cost, call [Limit.Charge].
//  3. Otherwise, [Limit.Wait] says when the take would pass.
//
// # Token bucket
//
// A level has whole tokens and a fraction of one, in units of 1/per. Negative tokens are a debt. It can come from a
// policy edit, a waiting take, an overdraw, a sync, or a commit above its estimate. Invariants: the fraction is less
// than per, and it is 0 if the bucket is full.
//
// In dt nanoseconds, rate*dt of these units are added. Nothing is rounded: over any interval, a
// bucket in constant use admits exactly burst + floor(rate*elapsed/per). Products use 128 bits.
//
// # Fixed window
//
// The fixed window admits at most burst tokens in each window of the calendar.
//
// Negative tokens are a debt: waiting takes or a commit above its estimate have used later windows. Each new
// window first pays the debt. A take that waits is charged to the window in which its wait
// ends, and what is left of earlier windows is lost, so no later take overtakes it.
//
// A level records the start of the last window that refilled it. After the clock is set back, that window
// may lie in the future. If it is the very next window, it doesn't refill the level a second time. If it is
// further ahead, refills resume with the next window, because the key could otherwise go without tokens for
// days.
//
// # First-use window
//
// A first-use window begins when a full limit is charged, and lasts per nanoseconds of cluster time. It ends early if
// all its tokens are returned. Debts are as in a fixed window, and one begins the next window at once.
//
// # Sliding window
//
// The sliding window remembers when tokens were taken, and counts each for per nanoseconds. A take passes if at most
// rate tokens count afterwards. A take that waits counts from the end of its wait, and no later take overtakes it.
//
// A level remembers 128 different times in a period. If it needs another, it merges the two neighbors with the fewest
// tokens. It merges only within a window that is aligned to cluster time. The tokens then count from the earlier time, but
// for a take that waits, from the later one. So:
//
//   - A caller that stays within rate in every interval of length per is never denied.
//   - An aligned window never admits more than rate, so the average never exceeds it either.
//   - Any other interval of length per admits at most rate if it has up to 128 takes, or if they wait. Otherwise, it admits less
//     than 1.02 times the rate, because a merged group has at most 1/63 of it.
//
// Up to format 5, a level remembers ten times, and only the earlier one of a merge.
//
// # Edits and formats
//
// turns.go has the arithmetic for takes that wait. edit.go converts levels between limits, and debt.go says how much a key
// can owe afterwards. Formats 1 and 2 have other rules; see [Limit.Legacy] and [WeightedWindow].
package algorithm
