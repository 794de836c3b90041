// Package sender gets operations to the leader of their shard, and applies each at most once. There is one
// [Sender] per shard. It collects the operations of concurrent callers in batches, and numbers the batches within
// a session, so that the store recognizes a repeated one (docs/decisions/0003).
//
// # Ownership
//
// A caller lends a [Part] to a sender with [Sender.Submit], and gets it back exactly once, on [Part.Return].
// Until then, the part and its items belong to the sender, and the caller may only read the operations or
// [Part.Withdraw] it. Afterwards, the sender no longer touches them. One mutex guards a sender, its batches, and
// the parts that it holds.
//
// # Retries
//
// A sender either keeps a batch and sends it again, or returns its parts. It never sends an item in a second
// batch. The caller may submit an item again, possibly to another shard, if it was certainly not applied.
//
//	response                               the sender          if no attempt was applied, the caller
//	a result or final error for an item    answers the item    -
//	none, or an unknown outcome            keeps the batch     -
//	the batch is refused for now           keeps the batch     -
//	an item is refused for now             returns the parts*  submits them again
//	the session is stale                   returns the parts   submits them again
//	the keys belong to another shard       returns the parts   submits them again
//	nothing final within MaxRetryTime      returns the parts   submits them again
//	the batch is rejected for good         returns the parts   fails with the rejection
//
// (*) If an earlier attempt may have been applied, it keeps the batch until the store replays that reply.
//
// If any attempt may have been applied, [Failure.MaybeApplied] is set, and the caller fails with an unknown
// outcome. The same goes for a part that was withdrawn or whose client was closed.
package sender
