// Package lease decides takes from memory. The tokens come from a lease (charged by the store in advance), a
// soft bucket (synced with the store periodically), or a local bucket (used when the store does not respond).
// The Go client and the nodes share this code.
//
// A [Table] holds the keys, and a [Driver] runs its timers. To use them:
//
//  1. Create a driver with [NewDriver]. [Config.Send] sends a [Request] to the store.
//  2. Create a key's entry with [Table.Put] once you know its limits, for example from the
//     answer to its first take. [Table.Get] finds the entry without a lock or an allocation.
//  3. Call [Entry.Take] for each take, and do what its [Verdict] says. If the verdict is
//     Wait, call [Driver.Await]. If the store does not answer, call [Driver.ApplyFailureRule]: it
//     applies the policy's failure rule.
//  4. Send the operations of a request in order, in one batch, to the shard of the entry's
//     key, under the policy [Entry.Policy]. Pass each final result to [Request.Result], then
//     call [Request.End], even after a timeout or if the request was never sent. Retry a
//     request only within a session, which makes sure that it is applied once.
//  5. Pass the store's answers to other operations on the key to [Entry.Learn], so that the
//     entry notices when the policy changes.
//  6. Call [Driver.Close] to return all leases.
//
// # Guarantees
//
//   - A lease never spends more than it was granted. It is used for at most three quarters
//     of its life, counted from before the request. So the store learns what was spent
//     before the lease expires, even if clocks run at slightly different speeds.
//   - The store learns exactly how much of a lease was spent, once nobody can spend from it
//     any more. If the lease arrived too late or not at all, it is reported as unspent.
//   - A denial is remembered until the store's retry time, but for at most one second. So
//     callers that were denied may notice a refund, a reset or an edited policy up to a
//     second late. Callers that are allowed notice an edit when their lease ends.
//   - A lease that nobody uses for half its life is returned within the next quarter.
//   - If I processes share a soft bucket with burst B and rate r, and sync every S (including
//     the time that a sync takes), they exceed the limit by at most (I-1)*(B+2rS) tokens over
//     any period, as long as syncs succeed. For a window of rate R, they exceed it by at most
//     (I-1)*R per window. A restarted process counts as a new one.
package lease
