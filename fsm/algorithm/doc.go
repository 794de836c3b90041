// Package algorithm implements the arithmetic of a single limit: token bucket, fixed window, sliding window or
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
// Negative tokens are a debt: waiting takes have reserved tokens from later windows. Each new
// window first pays the debt. A take that waits is charged to the window in which its wait
// ends, and what is left of earlier windows is lost, so no later take overtakes it.
//
// A level records the start of the last window that refilled it. After the clock is set back, that window
// may lie in the future. If it is the very next window, it doesn't refill the level a second time. If it is
// further ahead, refills resume with the next window, because the key could otherwise go without tokens for
// days.
//
// # Sliding window
//
// The sliding window uses two windows that are aligned to cluster time: the current one, number
// now/per, and the previous one. The previous window is weighted by how much of it overlaps the last per
// nanoseconds. If the current window began e nanoseconds ago, a take passes if and only if
//
//	previous*(per-e) + (current+cost)*per <= rate*per
//
// For example, the limit is 10 per minute, the previous minute used 10, and 18 seconds have passed. Then 70% of
// the previous minute still overlaps, so 7 tokens count as used and 3 are left.
//
// This is exact if tokens are used evenly. An aligned window never admits more than rate. Any
// other interval of length per admits less than twice the rate. The worst case is when all tokens
// of the previous window were used at its end.
//
// A take that waits is charged to the window in which its wait ends. That must be the current or the next
// window. As long as something is charged to the next window, the current one admits nothing. So no later
// take overtakes one that waits.
package algorithm
