// Package membucket serves takes from memory. The tokens come from a lease (charged by the cluster in advance), a soft
// bucket (synced with the cluster periodically) or a local bucket (used when the cluster is unresponsive). The Go
// client and the nodes share this code.
//
// To use it:
//
//  1. Create a [Table], with a function that sends each [Request] to the cluster.
//  2. Call [Table.Before] for each operation, or [Table.LeaveToCluster] if the cluster must decide it, and act on the
//     [Verdict].
//  3. If the cluster decides an operation, pass its response to [Table.After]. If it doesn't respond, call
//     [Table.AfterOutage].
//  4. Call [Table.Close] to return all leases.
//
// The cluster decides a key's takes until the key becomes hot (hot.go).
//
// # Guarantees
//
//   - A lease never spends more than it was granted. It is used for at most three quarters of its lifetime, measured
//     from before it was requested, so the cluster receives the report of what was spent before the lease expires, even
//     if clocks run at slightly different speeds.
//   - The exact amount spent from a lease is reported to the cluster once nothing more can be spent from it. A lease
//     that arrived too late or not at all is reported as unspent.
//   - If a key has meters, each token is reported for the window in which it was spent. A lease ends with its window
//     and is reported for up to [wire.LateReports]. A soft bucket keeps its spent tokens for as long as an outage
//     lasts, and assigns them to windows using an estimate of the cluster's clock, which is off by at most the duration
//     of one request.
//   - After an outage, a soft bucket charges each limit at most what it still lacks. Usage counts every token.
//   - A soft bucket never reports a take that the cluster has already charged. If it can't determine whether a take was
//     charged, it doesn't report it.
//   - A denial is cached until the cluster's retry time, but for at most one second, so denied callers may see the
//     effect of a refund, a reset or a policy edit up to a second late.
//   - If the cluster is distant and short of tokens, a take may be denied while a lease is in flight.
//   - While processes compete for tokens, a take may be denied even though the cluster has some left (share.go,
//     scarce.go).
//   - Nothing is spent under a key's old limits once the table has detected a change, which it checks for in Before, in
//     After, and with each lease or sync.
//   - A lease granted before a restore is no longer used once a response for any key with meters has revealed the
//     restore. If the restore erased a lease of such a key, the tokens spent from it are charged like those of a soft
//     bucket.
//   - A refund either undoes takes that haven't been reported to the cluster, or reaches the cluster after all of them.
//   - A take, reservation or permit that the cluster decides arrives after all takes from this process's soft bucket,
//     and after the return of its lease. The exception is a key that was last seen with half its burst to spare.
//   - A lease that goes unused for half its lifetime is returned within the next quarter.
//   - If I processes share a soft bucket with burst B and rate r, and sync every S (including
//     the time that a sync takes), they exceed the limit by at most (I-1)*(B+2rS) tokens over
//     any period, as long as syncs succeed. A restarted process counts as a new one.
//   - For a window with rate R, they exceed the limit by at most (2I-1)*R in each of the cluster's windows, because a
//     process admits R in each of its own windows and two of those can overlap one of the cluster's.
//
// # Structure
//
//	Table                 all keys of a process (table.go); decide.go has its entry points
//	├ recentTakes         finds the hot keys (hot.go)
//	├ roundTrip           measures how far away the cluster is (roundtrip.go)
//	├ clusterClock          estimates the cluster's time of day (meters.go)
//	├ policyMeters        tracks which policies have meters, for an outage (meters.go)
//	├ room                gives each policy a fair share of the table (room.go)
//	├ localBucket         a key's last known level, for an outage (local.go)
//	└ entry               one hot key, with its timer and its requests (entry.go, request.go)
//	  ├ tally             counts its takes for monitoring (tally.go)
//	  ├ fastPath          decides without a lock (fastpath.go), from
//	  │ ├ allowance       tokens that may be spent, in an atomic counter, with their receipts (receipts.go), or
//	  │ └ denial          a recent denial
//	  └ spender           fills the fast path, and decides the takes that the fast path can't. It is one of:
//	    ├ leased          gets its allowances from the cluster (leased.go), in advance if that is far away (far.go)
//	    └ soft            gets them from a bucket, which it syncs with the cluster (soft.go, outage.go, doubt.go)
//
// A bucket (bucket.go) has a level for each limit (level.go), and tracks what it has spent (unsynced.go). A soft bucket
// fills its entry's fast path. A local bucket has a fast path of its own, so that its tokens are spent only in an
// outage.
package membucket
