// Package bucket implements the rules for one key's limits: what a take costs, whether it passes, what it charges, and
// how the response describes the limits. It operates on in-memory values and calls neither package store nor package
// ledger. A bucket and a limit set carry only as much storage detail as package store needs to find them again.
//
// To decide a take, a reservation, a permit or a lease:
//
//  1. Obtain a [Bucket] that has been advanced to the current time and has adopted the operation's [Set].
//  2. Wrap it in a [View], which adds the conditions specific to this operation.
//  3. Call [View.Judge]. It returns a [Verdict], and changes nothing.
//  4. Call [View.Apply] to charge the levels, and [View.Describe] for the [Result].
//
// These files explain the rules of a feature:
//
//	judge.go          the order of the rules for a take
//	edit.go           what an edit of the policy does to a bucket
//	billed.go         limits whose tokens are usage
//	credits.go        prepaid credits and debts, as a bucket sees them
//	headroom.go       tokens reserved for priority requests
//	shadow_limit.go   limits in shadow mode
//	pool.go           limits that all keys of a policy share
//	hold.go           reservations and permits; settle.go ends them
//	lease.go          leases, and why they stay within the limits
//
// It follows the rules of package fsm: it is deterministic, and its constants and messages are part of the format.
package bucket
