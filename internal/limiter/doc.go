// Package limiter decides batches of operations. A batch may arrive at any node.
//
// [Limiter.Do] works in three steps:
//
//  1. It looks up the policies (resolve.go), checks each operation, and finds its shard
//     (plan.go). Some takes need no shard: this node decides them from memory (memory.go).
//  2. It splits the batch (split.go) and sends each shard its part (send.go). If this node leads
//     the shard, the part goes to its own log, otherwise to the leader (shards.go).
//  3. It merges the replies (reply.go).
//
// In step 2, each part passes through dispatch, sendWithRule (if it has a failure rule), sendWithRetries and
// sendOnce, in that order.
//
// The other files:
//
//   - own_batches.go connects package sender, which gets the tokens for memory.go and probes shards that are down.
//   - hot.go finds the keys that need leases in auto mode.
//   - unavailable.go applies failure rules while a shard has no leader.
//   - metrics.go, soft_metrics.go and activity.go record the results.
//
// Callers can rely on this:
//
//   - An invalid operation never reaches a log. It gets an error as its result, and the
//     other operations proceed. Only an atomic batch is refused as a whole.
//   - Every error is an [api.Problem], and its outcome says whether something may have
//     been applied. If one attempt had an unknown outcome, a later attempt never turns
//     it into "not applied".
//   - Operations that were not applied are tried again until the deadline, for example
//     while a shard elects a leader. If the outcome is unknown, they are tried again only
//     if that can't charge anything twice.
//   - A forwarded batch is never forwarded again.
//
// The package knows nothing about Raft or HTTP. It declares the interfaces that it needs
// ([Shards], [Catalog]), and package server implements them.
package limiter
