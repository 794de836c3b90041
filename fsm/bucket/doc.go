// Package bucket has the rules for one key's limits: what a take costs, whether it passes, what it charges, and how the
// answer describes the limits. It works on values in memory, and calls neither the store nor the ledger. A bucket and a set
// only carry what the store needs to find them again.
//
// To decide a take, a reservation, a permit or a lease:
//
//  1. Get a [Bucket] that is advanced to now and has adopted the operation's [Set].
//  2. Look at it through a [View], which adds what is special about the operation.
//  3. Call [View.Judge]. It returns a [Verdict], and changes nothing.
//  4. Call [View.Apply] to charge the levels, and [View.Describe] for the [Result].
//
// These files explain the rules of a feature:
//
//	judge.go          the order of the rules for a take
//	edit.go           what an edit of the policy does to a bucket
//	billed.go         limits whose tokens are usage
//	credits.go        prepaid credits and debts, as a bucket sees them
//	headroom.go       tokens that are kept for requests with priority
//	shadow_limit.go   limits on trial
//	pool.go           limits that all keys of a policy share
//	hold.go           reservations and permits; settle.go ends them
//	lease.go          leases, and why they stay within the limits
//
// It follows the rules of package fsm: it is deterministic, and its constants and messages are part of the format.
package bucket
