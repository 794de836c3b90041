// Package membucket decides takes from memory. The tokens come from a lease (charged by the store in advance),
// a soft bucket (synced with the store periodically), or a local bucket (used when the store does not respond).
// The Go client and the nodes share this code.
//
// To use it:
//
//  1. Create a [Table], with a function that sends each [Request] to the store.
//  2. Call [Table.Before] for each operation, or [Table.LeaveToStore] if the store must decide it. Do what the
//     [Verdict] says.
//  3. If the store decides an operation, pass its answer to [Table.After]. If it does not answer, call
//     [Table.AfterOutage].
//  4. Call [Table.Close] to return all leases.
//
// The store decides the takes of a key until the key is busy (busy.go).
//
// # Guarantees
//
//   - A lease never spends more than it was granted. It is used for at most three quarters
//     of its life, counted from before the request. So the store learns what was spent
//     before the lease expires, even if clocks run at slightly different speeds.
//   - The store learns exactly how much of a lease was spent, once nobody can spend from it
//     any more. If the lease arrived too late or not at all, it is reported as unspent.
//   - If a key has meters, each token is reported for the window in which it was spent. A lease ends with its window,
//     and is reported for up to [wire.LateReports]. A soft bucket keeps its tokens for as long as an outage lasts. It
//     tells their window from an estimate of the store's clock, which is off by at most the time that a request takes.
//   - After an outage, a soft bucket charges each limit at most what it still lacks. Usage counts every token.
//   - A soft bucket reports no take that the store has charged itself. If it can't find out, it doesn't report the take.
//   - A denial is remembered until the store's retry time, but for at most one second. So
//     callers that were denied may notice a refund, a reset or an edited policy up to a
//     second late.
//   - If the store is far away and short of tokens, a take may be denied while a lease is on its way.
//   - While processes compete for tokens, a take may be denied although the store has some (share.go, scarce.go).
//   - Nothing is spent under a key's old limits once the table has seen that they have changed. It sees that in
//     Before, in After, and with each lease or sync.
//   - Nothing is spent from a lease from before a restore once an answer about any key with meters has shown that restore.
//     If the restore has erased a lease of such a key, its spent tokens are charged like those of a soft bucket.
//   - A refund either undoes takes that the store has not heard of, or reaches the store after all of them.
//   - A take, reservation or permit that the store decides arrives after all takes from this process's soft bucket, and
//     after the return of its lease. The exception is a key that was last seen to have half the burst to spare.
//   - A lease that nobody uses for half its life is returned within the next quarter.
//   - If I processes share a soft bucket with burst B and rate r, and sync every S (including
//     the time that a sync takes), they exceed the limit by at most (I-1)*(B+2rS) tokens over
//     any period, as long as syncs succeed. A restarted process counts as a new one.
//   - For a window with rate R, they exceed the limit by at most (2I-1)*R in each of the store's windows. A process
//     admits R in each of its own windows, and two of those can overlap one of the store's.
//
// # Structure
//
//	Table                 all keys of a process (table.go); decide.go has its entry points
//	├ recentTakes         finds the busy keys (busy.go)
//	├ roundTrip           measures how far away the store is (roundtrip.go)
//	├ storeClock          estimates the store's time of day (meters.go)
//	├ policyMeters        knows which policies have meters, for an outage (meters.go)
//	├ room                gives each policy a fair share of the table (room.go)
//	├ localBucket         a key's last known level, for an outage (local.go)
//	└ entry               one busy key, with its timer and its requests (entry.go, request.go)
//	  ├ fastPath          decides without a lock (fastpath.go), from
//	  │ ├ allowance       tokens that may be spent, in an atomic counter, with their receipts (receipts.go), or
//	  │ └ denial          a recent denial
//	  └ spender           fills the fast path, and decides the takes that the fast path can't. It is one of:
//	    ├ leased          gets its allowances from the store (leased.go), in advance if that is far away (far.go)
//	    └ soft            gets them from a bucket, which it syncs with the store (soft.go, outage.go, doubt.go)
//
// A bucket (bucket.go) has a level for each limit (level.go), and knows what it has spent (unsynced.go). A soft bucket
// fills its entry's fast path. A local bucket has a fast path of its own, so that its tokens are spent only in an
// outage.
package membucket
