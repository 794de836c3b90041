// Package algorithm implements the arithmetic of a single limit: token bucket, fixed window, sliding window or
// concurrency. It knows nothing about keys, policies or the log, and uses only integers.
//
// A [Limit] holds the parameters, and a [Level] holds the state. To decide a take:
//
//  1. Start with [Limit.Fresh], or bring a stored level up to date with [Limit.Advance].
//  2. If [Limit.Left] is at least the cost, call [Limit.Charge].
//  3. Otherwise, [Limit.Wait] says when the take would pass.
package algorithm
